//! Folders of the host, as backups read them and restores replace them.
//!
//! A restore fills a hidden sibling of the folder, and then swaps the names. The old files stay beside the folder.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{
    AtFlags, FileType, Mode, OFlags, fsync, mkdirat, open, openat, renameat, statat, syncfs,
};
use swarm_model::id::ObjectId;

use crate::error::Error;
use crate::snapshot::create;
use crate::store::Volumes;

/// The only entry in the backup of a mounted file.
pub const MOUNTED_FILE: &str = "swarm-mounted-file";
const DIRECTORY: OFlags =
    OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
/// In the directory of a part: a link to the folder, and the mark that its renames have begun.
const PLACE: &str = "place";
const BEGUN: &str = "begun";

/// A name in an open directory. No task can redirect it by replacing a parent with a link.
#[derive(Debug)]
pub struct Folder {
    parent: OwnedFd,
    name: OsString,
}

impl Folder {
    /// The folder at `path`, which need not exist.
    ///
    /// # Errors
    /// When a parent is missing, or is a link.
    pub fn open(path: &Path) -> Result<Self, Error> {
        Self::reach(path, false).map_err(Error::io("open", path))
    }

    fn reach(path: &Path, creates: bool) -> io::Result<Self> {
        let (above, name) =
            path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
        let mut parent = open("/", DIRECTORY, Mode::empty())?;
        for step in above.components().filter(|it| *it != Component::RootDir) {
            if creates && mkdirat(&parent, step.as_os_str(), Mode::from_raw_mode(0o755)).is_ok() {
                fsync(&parent)?;
            }
            parent = openat(&parent, step.as_os_str(), DIRECTORY, Mode::empty())?;
        }
        Ok(Self { parent, name: name.to_owned() })
    }

    /// A path that is valid while this value exists. Its last part may be a link, and must not be followed.
    pub fn path(&self) -> PathBuf {
        Path::new(&format!("/proc/self/fd/{}", self.parent.as_raw_fd())).join(&self.name)
    }

    /// Makes the files durable.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn sync(&self) -> Result<(), Error> {
        syncfs(&self.parent).map_err(Error::errno("sync", Path::new(&self.name)))
    }

    fn stage(&self, transfer: ObjectId, part: usize) -> io::Result<Self> {
        Ok(Self {
            parent: self.parent.try_clone()?,
            name: format!(".swarm-restore-{transfer}-{part}").into(),
        })
    }

    /// Sets the present files aside, and puts those of `stage` in their place.
    fn replace(&self, stage: &Self, transfer: ObjectId) -> io::Result<()> {
        let new = openat(&stage.parent, &stage.name, DIRECTORY, Mode::empty())?;
        let names = fs::read_dir(format!("/proc/self/fd/{}", new.as_raw_fd()))?.take(2);
        let names = names.map(|it| Ok(it?.file_name())).collect::<io::Result<Vec<_>>>()?;
        if self.path().symlink_metadata().is_ok() {
            // The file has left the stage before a crash.
            if names.is_empty() && !self.path().is_dir() {
                return Ok(());
            }
            let mut aside = self.name.clone();
            aside.push(replaced_suffix(transfer));
            fs::rename(self.path(), self.path().with_file_name(aside))?;
        }
        let entry = statat(&new, MOUNTED_FILE, AtFlags::SYMLINK_NOFOLLOW);
        if names.len() == 1 && entry.is_ok_and(|it| FileType::from_raw_mode(it.st_mode).is_file()) {
            renameat(&new, MOUNTED_FILE, &self.parent, &self.name)?;
        } else {
            fs::rename(stage.path(), self.path())?;
        }
        Ok(())
    }
}

/// What the restore `transfer` appends to the name of a folder that it replaces.
pub fn replaced_suffix(transfer: ObjectId) -> String {
    format!(".replaced-{}", transfer.short())
}

fn is_mount_point(path: &Path) -> bool {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let mut points = mounts.lines().filter_map(|line| line.split(' ').nth(1));
    points.any(|point| Path::new(&point.replace("\\040", " ")).starts_with(path))
}

impl Volumes {
    fn folder_marks(&self, transfer: ObjectId) -> PathBuf {
        self.transfer_dir(transfer).join("folders")
    }

    /// An empty directory for the new files of the folder at `path`, which has no links.
    ///
    /// # Errors
    /// When the folder cannot be renamed, or the disk fails.
    pub fn stage_folder(
        &self,
        transfer: ObjectId,
        part: usize,
        path: &Path,
    ) -> Result<Folder, Error> {
        if is_mount_point(path) {
            return Err(Error::Other(format!(
                "{} is or contains a mount point: restore it with --into, and copy the files",
                path.display()
            )));
        }
        let marks = self.folder_marks(transfer).join(part.to_string());
        create(&marks)?;
        let prepare = || -> io::Result<Folder> {
            fs::remove_file(marks.join(PLACE)).ok();
            symlink(path, marks.join(PLACE))?;
            File::open(&marks)?.sync_all()?;
            let stage = Folder::reach(path, true)?.stage(transfer, part)?;
            swarm_runtime::remove_tree(&stage.path())?;
            fs::DirBuilder::new().mode(0o700).create(stage.path())?;
            Ok(stage)
        };
        prepare().map_err(Error::io("prepare the restore of", path))
    }

    /// Puts the new files of a folder in place. The call can be repeated.
    ///
    /// # Errors
    /// When the folder's disk fails or is missing.
    pub fn install_folder(&self, transfer: ObjectId, part: usize) -> Result<(), Error> {
        let marks = self.folder_marks(transfer).join(part.to_string());
        let path = fs::read_link(marks.join(PLACE)).map_err(Error::io("read", &marks))?;
        let folder = Folder::open(&path)?;
        let install = || -> io::Result<()> {
            let stage = folder.stage(transfer, part)?;
            match stage.path().symlink_metadata() {
                Ok(_) => swarm_file::write(&marks.join(BEGUN), b"")
                    .and_then(|()| folder.replace(&stage, transfer))?,
                Err(why) if why.kind() == io::ErrorKind::NotFound && marks.join(BEGUN).exists() => {
                    folder.path().symlink_metadata()?;
                }
                Err(why) => return Err(why),
            }
            Ok(fsync(&folder.parent)?)
        };
        install().map_err(Error::io("replace", &path))
    }

    /// Removes the unused new files of the folders of an ended transfer, as far as they can be reached.
    pub(crate) fn forget_folders(&self, transfer: ObjectId) -> Result<(), Error> {
        let stage = |marks: fs::DirEntry| {
            let (part, path) = (
                marks.file_name().to_str()?.parse().ok()?,
                fs::read_link(marks.path().join(PLACE)).ok()?,
            );
            Some((Folder::open(&path).ok()?.stage(transfer, part).ok()?, path))
        };
        let mut stages = fs::read_dir(self.folder_marks(transfer))
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(stage);
        stages.try_for_each(|(it, path)| {
            swarm_runtime::remove_tree(&it.path()).map_err(Error::io("clean up beside", &path))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_volumes_has_a_file_for_the_changes_of_a_folder() {
        assert!(Volumes::new(tempfile::tempdir().unwrap().path()).scratch_file().is_ok());
    }

    #[test]
    fn a_swap_is_repeatable_and_follows_no_link() {
        let (home, id) = (tempfile::tempdir().unwrap(), ObjectId::from_raw(1));
        let (volumes, at) = (Volumes::new(home.path()), |name: &str| home.path().join(name));
        for (part, (name, entry, file)) in
            [("a/dir", "x", "/x"), ("a/file", MOUNTED_FILE, "")].into_iter().enumerate()
        {
            let stage = volumes.stage_folder(id, part, &at(name)).unwrap();
            fs::write(stage.path().join(entry), "new").unwrap();
            fs::create_dir_all(at("a/dir")).unwrap();
            fs::write(at(&format!("{name}{file}")), "old").unwrap();

            fs::rename(stage.path(), at("unmounted")).unwrap();
            assert!(volumes.install_folder(id, part).is_err());
            fs::rename(at("unmounted"), stage.path()).unwrap();
            for _attempt in 0..2 {
                volumes.install_folder(id, part).unwrap();
                assert_eq!(fs::read(at(&format!("{name}{file}"))).unwrap(), b"new");
                assert_eq!(
                    fs::read(at(&format!("{name}{}{file}", replaced_suffix(id)))).unwrap(),
                    b"old"
                );
            }
        }
        volumes.forget_transfer(id).unwrap();
        assert_eq!(fs::read_dir(at("a")).unwrap().count(), 4);
        symlink(at("a"), at("link")).unwrap();
        assert!(Folder::open(&at("link/dir")).is_err());
    }
}
