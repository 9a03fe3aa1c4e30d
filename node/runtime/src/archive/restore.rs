//! Unpacks a tar stream into a container as Docker does: with owners, modes, and links to any target.
//!
//! Unlike [`unpack`](super::unpack), a restore is confined to the container's root directory, not to the
//! destination. All directories are opened with the module `walk`, which resolves links inside that root. A link
//! in the last component of a path is never followed, and owners and modes are only changed through descriptors.

use std::ffi::OsString;
use std::io::Read;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, FileType, Gid, Mode, OFlags, Uid, chownat, fchmod, fstat, linkat, mkdirat, openat,
    statat, symlinkat, unlinkat,
};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use swarm_file::archive::Member;
use tar::EntryType;

use super::partial_file::Part;
use super::unpack::{fill, unsupported};
use super::walk::{self, Missing};
use super::{ArchiveError, confined_path, input, link};

/// The set-user-ID and set-group-ID bits.
const SET_ID: u32 = 0o6000;

/// Who owns the unpacked files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum Owners {
    /// The owners in the archive, or root if the container lacks the capability `CHOWN`.
    Preferred,
    /// The owners in the archive.
    Required,
    /// This user of the container, as in `--user`.
    User(String),
}

/// [`Owners`], with the user name resolved to ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ownership {
    /// The user and the group of all files; `None` keeps the owners in the archive.
    pub(crate) ids: Option<(u32, u32)>,
    /// Whether a failure to set a file's owner is an error.
    pub(crate) is_required: bool,
}

/// Writes the tar stream `input` to the directory `path` of a container. `root` is the container's root
/// directory. All names in the archive are taken as relative to `path`, even those that begin with `/`. Existing
/// files are replaced atomically.
///
/// # Errors
/// At the first entry that is refused or cannot be written, and if the archive's end is missing.
pub(crate) fn restore(
    root: impl AsFd,
    path: &str,
    owners: Ownership,
    input: impl Read,
) -> Result<(), ArchiveError> {
    let base = Path::new("/").join(confined_path::of_person(path)?);
    walk::directory(root.as_fd(), &base, Missing::Fail)?;
    let mut restorer = Restorer { root, base, owners, open: Vec::new() };
    input::entries(input, |name, entry, content| restorer.entry(name, entry, content))?;
    restorer.close_directories(Path::new("/"))
}

/// The owner and the mode that an entry gets.
#[derive(Debug, Clone, Copy)]
struct Rights {
    uid: Uid,
    gid: Gid,
    mode: u32,
    is_required: bool,
}

impl Rights {
    /// Sets the owner. Returns whether the file now has the requested owner.
    fn give(&self, file: impl AsFd, path: &Path) -> Result<bool, ArchiveError> {
        match chownat(file, "", Some(self.uid), Some(self.gid), AtFlags::EMPTY_PATH) {
            Ok(()) => Ok(true),
            Err(Errno::PERM) if self.is_required => {
                let why =
                    "its owner cannot be set, which needs the capability CHOWN in the container";
                Err(ArchiveError::refused(path, why))
            }
            Err(Errno::PERM) => Ok(false),
            Err(error) => Err(ArchiveError::at("set the owner of", path, error)),
        }
    }

    /// Sets the mode and the owner of a file or a directory. The mode is set first, because once another user owns
    /// the file, changing its mode needs the capability `FOWNER`.
    fn apply(&self, file: impl AsFd, path: &Path) -> Result<(), ArchiveError> {
        let set_mode = |mode| match fchmod(&file, Mode::from_raw_mode(mode)) {
            // `PERM` is ignored. It means that the file belongs to another user, or that its file system has no
            // modes.
            Ok(()) | Err(Errno::PERM) => Ok(()),
            Err(error) => Err(ArchiveError::at("set the mode of", path, error)),
        };
        set_mode(self.mode & !SET_ID)?;
        // Add the set-ID bits only if the owner was set successfully. Otherwise the file would become set-user-ID
        // root.
        if self.give(&file, path)? && self.mode & SET_ID != 0 {
            set_mode(self.mode)?;
        }
        Ok(())
    }
}

struct Restorer<Root> {
    root: Root,
    /// The absolute path of the destination.
    base: PathBuf,
    owners: Ownership,
    /// The directories that contain the current entry, the outermost first. A directory gets its owner and mode
    /// only when it is complete, because root may lack the capability to write to directories of other users.
    open: Vec<(PathBuf, OwnedFd, Rights)>,
}

impl<Root: AsFd> Restorer<Root> {
    fn entry(
        &mut self,
        shown: &Path,
        entry: &Member,
        content: &mut dyn Read,
    ) -> Result<(), ArchiveError> {
        let (kind, path) = (entry.kind, self.destination(shown)?);
        if kind.is_dir() && path == self.base {
            return Ok(());
        }
        if path == self.base {
            return Err(ArchiveError::at("write", &path, Errno::ISDIR));
        }
        self.close_directories(&path)?;
        let rights = self.rights(entry, &path)?;
        match kind {
            EntryType::Directory => self.directory(path, rights),
            EntryType::Regular | EntryType::Continuous => self.file(&path, rights, entry, content),
            EntryType::Symlink => self.symlink(&path, rights, &link::any_target(entry, &path)?),
            EntryType::Link => {
                self.hard_link(&path, &self.destination(&link::any_target(entry, &path)?)?)
            }
            other => Err(unsupported(&path, other)),
        }
    }

    /// The absolute path for a name in the archive.
    fn destination(&self, name: &Path) -> Result<PathBuf, ArchiveError> {
        let (_here, names) = confined_path::of_archive(name.strip_prefix("/").unwrap_or(name))?;
        Ok(self.base.components().chain(names.components()).collect())
    }

    fn rights(&self, entry: &Member, path: &Path) -> Result<Rights, ArchiveError> {
        let (uid, gid) = match self.owners.ids {
            Some((uid, gid)) => (uid.into(), gid.into()),
            None => (entry.uid, entry.gid),
        };
        // The kernel treats the highest id as "leave unchanged".
        let id = |id: u64| {
            let valid = u32::try_from(id).ok().filter(|id| *id != u32::MAX);
            valid.ok_or_else(|| ArchiveError::refused(path, format!("{id} is not a valid owner")))
        };
        Ok(Rights {
            uid: Uid::from_raw(id(uid)?),
            gid: Gid::from_raw(id(gid)?),
            mode: entry.mode.unwrap_or(0o755),
            is_required: self.owners.is_required,
        })
    }

    /// Sets the owner and mode of the directories in `self.open` that do not contain `next`, the path of the next
    /// entry. These directories are complete.
    fn close_directories(&mut self, next: &Path) -> Result<(), ArchiveError> {
        let above = next.parent().unwrap_or(next);
        while let Some((path, dir, rights)) = self.open.pop_if(|it| !above.starts_with(&it.0)) {
            rights.apply(dir, &path)?;
        }
        Ok(())
    }

    /// The parent directory of `path`, and the last part of the path.
    fn parent(&self, path: &Path, missing: Missing) -> Result<(OwnedFd, OsString), ArchiveError> {
        let is_root = || ArchiveError::at("write", path, Errno::ISDIR);
        let (above, name) = path.parent().zip(path.file_name()).ok_or_else(is_root)?;
        Ok((walk::directory(self.root.as_fd(), above, missing)?, name.to_owned()))
    }

    fn directory(&mut self, path: PathBuf, rights: Rights) -> Result<(), ArchiveError> {
        let failed = |error| ArchiveError::at("make", &path, error);
        let (above, name) = self.parent(&path, Missing::Create)?;
        if statat(&above, &name, AtFlags::SYMLINK_NOFOLLOW)
            .is_ok_and(|it| walk::is_foreign_link(&it))
        {
            unlinkat(&above, &name, AtFlags::empty()).map_err(failed)?;
        }
        match mkdirat(&above, &name, Mode::from_raw_mode(rights.mode & 0o755 | 0o700)) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(error) => return Err(failed(error)),
        }
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        match openat(&above, &name, flags, Mode::empty()) {
            Ok(dir) => self.open.push((path, dir, rights)),
            // If the path is a root-owned link to a directory, keep the link. The target directory keeps its owner
            // and mode.
            Err(Errno::NOTDIR | Errno::LOOP | Errno::ACCESS) => {
                walk::directory(self.root.as_fd(), &path, Missing::Fail)?;
            }
            Err(error) => return Err(failed(error)),
        }
        Ok(())
    }

    /// Writes a file. The file gets its name only after it is complete and has its owner and mode.
    fn file(
        &self,
        path: &Path,
        rights: Rights,
        entry: &Member,
        content: &mut dyn Read,
    ) -> Result<(), ArchiveError> {
        let failed = |error| ArchiveError::at("write", path, error);
        let (dir, name) = self.parent(path, Missing::Create)?;
        let part = Part::new(&dir).map_err(failed)?;
        let new = part.file(Mode::from_raw_mode(0o600)).map_err(failed)?;
        fill(&new.file, entry, content, path)?;
        part.take(&new).map_err(failed)?;
        rights.apply(&new.file, path)?;
        part.replace(&name).map_err(failed)
    }

    fn symlink(&self, path: &Path, rights: Rights, target: &Path) -> Result<(), ArchiveError> {
        let failed = |error| ArchiveError::at("link", path, error);
        let (dir, name) = self.parent(path, Missing::Create)?;
        let part = Part::new(&dir).map_err(failed)?;
        symlinkat(target, &dir, part.name()).map_err(failed)?;
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let made = openat(&dir, part.name(), flags, Mode::empty()).map_err(failed)?;
        // Set the owner only if this is still a link, because a program of the container may have replaced the new
        // link with another file.
        if FileType::from_raw_mode(fstat(&made).map_err(failed)?.st_mode).is_symlink() {
            rights.give(made, path)?;
        }
        part.replace(&name).map_err(failed)
    }

    /// Creates a hard link. The linked file keeps its owner and mode.
    fn hard_link(&self, path: &Path, target: &Path) -> Result<(), ArchiveError> {
        let failed = |error| ArchiveError::at("link", path, error);
        let missing = |error| ArchiveError::at("link to", target, error);
        let (from, old) = self.parent(target, Missing::Fail)?;
        let (dir, name) = self.parent(path, Missing::Create)?;
        let part = Part::new(&dir).map_err(failed)?;
        linkat(from, old, &dir, part.name(), AtFlags::empty()).map_err(missing)?;
        part.replace(&name).map_err(failed)
    }
}
