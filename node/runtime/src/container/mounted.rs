//! Configs and secrets that are mounted in another mount namespace. This module finds these mounts, shares them
//! with another container of the task, and replaces them while programs are running.
//!
//! Programs of the container may rename directories and create links at any time. Mounts are therefore looked up
//! in the kernel's mount table. A mount's path is used only if the path resolves to that mount without following a
//! link.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, fstat, open, openat};
use rustix::io::Errno;
use rustix::mount::{MountAttrFlags, MoveMountFlags, UnmountFlags, move_mount, unmount};
use rustix::process::fchdir;
use rustix::thread::{ThreadNameSpaceType, move_into_thread_name_spaces};

use super::kernel::MountChange;
use super::mounts::{Stage, again, attach, change_mount};
use super::setup_error::{Of as _, Part, Result, place as at};
use super::spec::{Container, Content, Mount, Source};
use super::{contents, path_lookup, volumes};

/// The name of a config or secret on the container's [`Stage`](super::mounts::Stage). The stage is a small tmpfs
/// that holds the files that are mounted into the container. `index` is the file's position among the container's
/// mounts.
pub(super) fn name(index: usize) -> String {
    format!("swarm-file-{index}")
}

/// How a mount is recognised.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Spot {
    /// A file of this name on a container's stage.
    File(String),
    /// The tmpfs that is mounted at this path.
    Directory(PathBuf),
    /// A removed file, identified by its device and by its former path in that device's file system.
    Removed { device: String, path: PathBuf },
}

/// One line of the kernel's list of mounts.
#[derive(Debug, PartialEq, Eq)]
struct Row {
    id: u64,
    device: String,
    /// The mounted part of the file system.
    root: PathBuf,
    at: PathBuf,
    kind: String,
}

impl Row {
    /// See proc_pid_mountinfo(5).
    fn parse(line: &str) -> Option<Self> {
        let (mount, system) = line.split_once(" - ")?;
        let fields: Vec<&str> = mount.split(' ').collect();
        Some(Self {
            id: fields.first()?.parse().ok()?,
            device: (*fields.get(2)?).to_owned(),
            root: unescaped(fields.get(3)?),
            at: unescaped(fields.get(4)?),
            kind: system.split(' ').next()?.to_owned(),
        })
    }

    fn is(&self, spot: &Spot) -> bool {
        match spot {
            Spot::File(name) => self.kind == "tmpfs" && self.root == Path::new("/").join(name),
            Spot::Directory(path) => self.kind == "tmpfs" && self.at == *path,
            Spot::Removed { device, path } => {
                // The kernel appends `//deleted` to the path of a removed file. The suffix is unambiguous, because
                // no real path has two slashes in a row.
                let root = self.root.as_os_str().as_encoded_bytes().strip_suffix(b"//deleted");
                self.device == *device && root == Some(path.as_os_str().as_encoded_bytes())
            }
        }
    }
}

/// Decodes a path in the list of mounts, where the kernel writes some bytes as a backslash and three octal digits.
fn unescaped(field: &str) -> PathBuf {
    let mut bytes = Vec::new();
    let mut rest = field.as_bytes();
    while let Some((first, more)) = rest.split_first() {
        let code = more.get(..3).and_then(|digits| str::from_utf8(digits).ok());
        match code.and_then(|digits| u8::from_str_radix(digits, 8).ok()) {
            Some(byte) if *first == b'\\' => {
                bytes.push(byte);
                rest = &more[3..];
            }
            _ => {
                bytes.push(*first);
                rest = more;
            }
        }
    }
    PathBuf::from(std::ffi::OsString::from_vec(bytes))
}

/// The mount namespace of this process, and the process's directory in the host's `/proc`. The directory is kept
/// open because a container's `/proc` does not show this process.
#[derive(Debug)]
pub(super) struct Home {
    proc: OwnedFd,
    namespace: OwnedFd,
}

impl Home {
    pub(super) fn open() -> io::Result<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let proc = open("/proc/self", flags, Mode::empty())?;
        let read = OFlags::RDONLY | OFlags::CLOEXEC;
        let namespace = openat(&proc, "ns/mnt", read, Mode::empty())?;
        Ok(Self { proc, namespace })
    }

    /// Runs `work` in another mount namespace. This process must have one thread.
    pub(super) fn away<T>(
        &self,
        namespace: &OwnedFd,
        work: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        move_into_thread_name_spaces(namespace.as_fd(), ThreadNameSpaceType::MOUNT)?;
        let worked = work();
        move_into_thread_name_spaces(self.namespace.as_fd(), ThreadNameSpaceType::MOUNT)?;
        worked
    }

    fn read(&self, name: &str) -> io::Result<String> {
        let file = openat(&self.proc, name, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
        let mut text = Vec::new();
        File::from(file).read_to_end(&mut text)?;
        // The paths of other mounts need not be valid UTF-8.
        Ok(String::from_utf8_lossy(&text).into_owned())
    }

    /// The id of the mount that contains `file`.
    fn mount_id(&self, file: &OwnedFd) -> io::Result<Option<u64>> {
        let about = self.read(&format!("fdinfo/{}", file.as_raw_fd()))?;
        let id = about.lines().find_map(|line| line.strip_prefix("mnt_id:"));
        Ok(id.and_then(|id| id.trim().parse().ok()))
    }

    /// The device of `file`, and the file's path within that device's file system. `path` must resolve to `file`
    /// without links.
    pub(super) fn in_file_system(
        &self,
        file: &OwnedFd,
        path: &Path,
    ) -> io::Result<(String, PathBuf)> {
        let (id, list) = (self.mount_id(file)?, self.read("mountinfo")?);
        let row = list.lines().filter_map(Row::parse).find(|row| Some(row.id) == id);
        let found =
            row.and_then(|row| Some((row.device, row.root.join(path.strip_prefix(row.at).ok()?))));
        found.ok_or_else(|| io::Error::other(format!("no mount contains {}", path.display())))
    }

    /// The mount at `spot` in the current mount namespace; `None` if there is none.
    fn find(&self, spot: &Spot) -> io::Result<Option<OwnedFd>> {
        Ok(self.find_with_path(spot)?.map(|(found, _path)| found))
    }

    /// Like [`Self::find`], but also returns the path of the mount relative to the root.
    pub(super) fn find_with_path(&self, spot: &Spot) -> io::Result<Option<(OwnedFd, PathBuf)>> {
        let list = self.read("mountinfo")?;
        let rows: Vec<Row> = list.lines().filter_map(Row::parse).filter(|it| it.is(spot)).collect();
        let root = open("/", OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        for row in &rows {
            let Some(path) = row.at.strip_prefix("/").ok().and_then(Path::to_str) else { continue };
            let Some(found) = path_lookup::existing(&root, path)? else { continue };
            let id = self.mount_id(&found)?;
            // Check that the path still resolves to the mount. Another mount may cover it, or the path may resolve
            // to a different location by now.
            if rows.iter().any(|row| Some(row.id) == id) {
                return Ok(Some((found, path.into())));
            }
        }
        Ok(None)
    }

    /// Removes a mount. The mount is identified by its descriptor, because a path could resolve to another mount.
    pub(super) fn unmount(&self, mount: &OwnedFd) -> io::Result<()> {
        fchdir(&self.proc)?;
        Ok(unmount(format!("fd/{}", mount.as_raw_fd()), UnmountFlags::DETACH)?)
    }

    /// Replaces the mount `old` with `new`. At every moment, programs see either the old mount or the new one.
    fn swap(&self, old: &OwnedFd, new: &OwnedFd) -> io::Result<()> {
        let both =
            MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
        match move_mount(new, "", old, "", both | MoveMountFlags::MOVE_MOUNT_BENEATH) {
            Ok(()) => self.unmount(old),
            // Linux before 6.5 cannot mount beneath another mount. The new mount goes on top instead, and the old
            // one stays hidden under it.
            Err(Errno::INVAL) => Ok(attach(new, old)?),
            Err(error) => Err(error.into()),
        }
    }
}

/// The mounted configs and secrets in the container of `program`, to be shared with another container. The result
/// has an entry for each of `mounts`; the entry is `None` for mounts of any other kind, and for the mounts of
/// companions. This process must have one thread.
pub(crate) fn shared(program: &OwnedFd, mounts: &[Mount]) -> Result<Vec<Option<OwnedFd>>> {
    let home = Home::open().of(Part::Namespaces)?;
    let find = |index: usize| {
        let found = home.find(&Spot::File(name(index)))?.ok_or(io::ErrorKind::NotFound)?;
        Ok(again(found, "")?)
    };
    let one = |(index, mount): (usize, &Mount)| match mount.source {
        _ if super::companions::is_for_companion(mount) => Ok(None),
        Source::File { .. } => {
            home.away(program, || find(index)).of(Part::Mount(at(index))).map(Some)
        }
        Source::Bind { .. } | Source::Volume { .. } | Source::Own {} | Source::Tmpfs { .. } => {
            Ok(None)
        }
    };
    mounts.iter().enumerate().map(one).collect()
}

/// The `/dev/shm` in a mount `namespace`, to be shared with another container. This process must have one thread.
pub(crate) fn shared_memory(namespace: &OwnedFd) -> io::Result<OwnedFd> {
    let home = Home::open()?;
    home.away(namespace, || {
        let found = home.find(&Spot::Directory("/dev/shm".into()))?;
        Ok(again(found.ok_or(Errno::NOENT)?, "")?)
    })
}

/// The `/dev/shm` that the container of `program` got at its start, to be shared with the task's other containers.
/// `None` if a requested mount covers it, because that mount may be meant for one container only. This process
/// must have one thread.
pub(crate) fn task_memory(program: &OwnedFd) -> io::Result<Option<OwnedFd>> {
    let (home, spot) = (Home::open()?, Spot::Directory("/dev/shm".into()));
    home.away(program, || {
        // The list includes covered mounts, so a second tmpfs at this path is a requested mount.
        let list = home.read("mountinfo")?;
        if list.lines().filter_map(Row::parse).filter(|row| row.is(&spot)).count() != 1 {
            return Ok(None);
        }
        match home.find(&spot) {
            Ok(Some(found)) => Ok(Some(again(found, "")?)),
            Ok(None) => Ok(None),
            // A mount covers `/dev`, and has a link with the name `shm`.
            Err(error) if Errno::from_io_error(&error) == Some(Errno::LOOP) => Ok(None),
            Err(error) => Err(error),
        }
    })
}

/// New configs and secrets for the running programs of a task. This process must have one thread, and a private
/// mount namespace.
#[derive(Debug)]
pub(crate) struct Replacement {
    home: Home,
    stage: Stage,
    /// An entry for each mount to replace: how the old mount is recognised, the name of the new file on the stage,
    /// and the attributes of the new mount. An empty name stands for the whole stage.
    parts: Vec<(Spot, String, MountChange)>,
}

impl Replacement {
    /// A replacement with the configs and secrets in a container's `mounts`. The files are written to a new stage,
    /// which is mounted at `dir`. Any existing directory may serve as `dir`.
    pub(crate) fn of_container(dir: &Path, spec: &Container) -> io::Result<Self> {
        let mounts = &spec.mounts;
        let on = open(dir, OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        let stage = Stage::open(on, contents::size(mounts))?;
        let mut parts = Vec::new();
        for (index, mount) in mounts.iter().enumerate() {
            if let Source::File { content: Content(content), uid, gid, mode } = &mount.source {
                let name = name(index);
                let owner = spec.sandbox.host_owner((*uid, *gid));
                volumes::write(&stage, &name, content, Some(owner), *mode)?;
                parts.push((Spot::File(name.clone()), name, volumes::file_change(*mode)));
            }
        }
        Ok(Self { home: Home::open()?, stage, parts })
    }

    /// A replacement for a whole directory. The file system that is mounted at `dir` in this process's namespace
    /// replaces the one at `dir` in other namespaces.
    pub(crate) fn of_directory(dir: &Path) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let stage = Stage::found(open(dir, flags, Mode::empty())?);
        let read_only = MountChange::set(MountAttrFlags::MOUNT_ATTR_RDONLY);
        let parts = vec![(Spot::Directory(dir.to_owned()), String::new(), read_only)];
        Ok(Self { home: Home::open()?, stage, parts })
    }

    /// Replaces the configs and secrets in one mount namespace.
    pub(crate) fn apply(&self, namespace: &OwnedFd) -> io::Result<()> {
        let mut news = Vec::new();
        for (spot, name, change) in &self.parts {
            let new = self.stage.show(name)?;
            change_mount(&new, *change, false)?;
            news.push((spot, new));
        }
        self.home.away(namespace, || {
            for (spot, new) in &news {
                // A program may have unmounted the old file.
                let Some(old) = self.home.find(spot)? else { continue };
                // Skip mounts that are already new: the namespace may be a copy of a namespace that has the new
                // files.
                if !self.stage.has(&old)? {
                    self.home.swap(&old, new)?;
                }
            }
            Ok(())
        })
    }
}

/// The mount namespace of a process, as its inode number and a descriptor; `None` if the process has ended.
pub(crate) fn namespace_of(pid: i32) -> Option<(u64, OwnedFd)> {
    let file = File::open(format!("/proc/{pid}/ns/mnt")).ok()?;
    Some((fstat(&file).ok()?.st_ino, file.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_list_of_mounts_is_parsed_with_any_path() {
        let line = r"91 80 0:50 /swarm-file-3 /etc/a\040b\134c\011 ro,nosuid shared:1 master:2 - tmpfs x rw";
        let row = Row::parse(line).unwrap();
        assert_eq!((row.id, row.at.as_path()), (91, Path::new("/etc/a b\\c\t")));
        assert!(row.is(&Spot::File(name(3))));
        assert!(!row.is(&Spot::File(name(33))));
        assert!(row.is(&Spot::Directory("/etc/a b\\c\t".into())));
        let other = Row::parse(&line.replace("tmpfs", "ext4")).unwrap();
        assert!(!other.is(&Spot::File(name(3))));
        assert_eq!(Row::parse("junk"), None);
    }

    #[test]
    fn a_removed_file_is_recognised_by_its_device_and_its_whole_path() {
        let spot = Spot::Removed { device: "8:1".into(), path: "/d/a.sock".into() };
        let is = |mount| Row::parse(&format!("9 8 {mount} /s rw - ext4 x rw")).unwrap().is(&spot);
        assert!(is("8:1 /d/a.sock//deleted"));
        for other in [
            "8:2 /d/a.sock//deleted",
            "8:1 /d/a.sock",
            "8:1 /d/a.sock/deleted",
            "8:1 /e/d/a.sock//deleted",
        ] {
            assert!(!is(other), "{other}");
        }
    }
}
