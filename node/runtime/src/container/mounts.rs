//! Creates and attaches mounts by descriptor, so that symlinks in an image cannot redirect the mounts.

use std::os::fd::{AsFd, OwnedFd};

use rustix::fs::{AtFlags, FileType, Mode, OFlags, fstat, mkdirat, openat, statat};
use rustix::io::Result;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MoveMountFlags, OpenTreeFlags, fsconfig_create,
    fsconfig_set_flag, fsconfig_set_string, fsmount, fsopen, move_mount, open_tree,
};

/// Attributes for mounts that allow neither programs nor devices.
pub(super) const PLAIN: MountAttrFlags = MountAttrFlags::MOUNT_ATTR_NOSUID
    .union(MountAttrFlags::MOUNT_ATTR_NODEV)
    .union(MountAttrFlags::MOUNT_ATTR_NOEXEC);

/// A new file system that is not attached yet. An option with an empty value is set as a flag.
pub(super) fn fresh(
    kind: &str,
    options: &[(&str, &str)],
    attributes: MountAttrFlags,
) -> Result<OwnedFd> {
    let context = fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?;
    // The name that `df` and other programs show.
    fsconfig_set_string(context.as_fd(), "source", kind)?;
    for (name, value) in options {
        match *value {
            "" => fsconfig_set_flag(context.as_fd(), *name)?,
            value => fsconfig_set_string(context.as_fd(), *name, value)?,
        }
    }
    fsconfig_create(context.as_fd())?;
    fsmount(context.as_fd(), FsMountFlags::FSMOUNT_CLOEXEC, attributes)
}

/// Attaches `mount` at the mount point `on`.
pub(super) fn attach(mount: impl AsFd, on: impl AsFd) -> Result<()> {
    let both = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    move_mount(mount, "", on, "", both)
}

/// A new bind mount of the directory or file at `path`, which is relative to the descriptor `at`. An empty `path`
/// means the descriptor itself. The mount is not attached yet. Links are never followed.
pub(super) fn again(at: impl AsFd, path: &str) -> Result<OwnedFd> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_EMPTY_PATH
        | OpenTreeFlags::AT_SYMLINK_NOFOLLOW;
    open_tree(at, path, flags)
}

/// Whether the descriptor refers to a directory.
pub(super) fn is_directory(of: impl AsFd) -> Result<bool> {
    Ok(FileType::from_raw_mode(fstat(of)?.st_mode) == FileType::Directory)
}

/// A small in-memory file system. It provides the files that are mounted into a container, and the empty entries
/// that cover hidden paths.
#[derive(Debug)]
pub(super) struct Stage {
    mount: OwnedFd,
}

/// The names of the stage's empty directory and of its empty file.
const NOTHING: &str = "nothing";
const EMPTY: &str = "empty";
/// Space for text that programs add to files such as `/etc/hosts`.
const SPARE: u64 = 1 << 20;

impl Stage {
    /// Creates a stage with space for `room` bytes, and attaches it at the mount point `on`.
    pub(super) fn open(on: impl AsFd, room: u64) -> Result<Self> {
        let size = (room + SPARE).to_string();
        // `noswap` keeps secrets off the disk. Linux before 6.4 lacks this option, so secrets may be swapped out
        // there.
        let options = [("mode", "700"), ("size", size.as_str()), ("noswap", "")];
        let mount =
            fresh("tmpfs", &options, PLAIN).or_else(|_old| fresh("tmpfs", &options[..2], PLAIN))?;
        attach(&mount, on)?;
        mkdirat(&mount, NOTHING, Mode::from_raw_mode(0o555))?;
        let stage = Self { mount };
        stage.file(EMPTY, 0o444)?;
        Ok(stage)
    }

    /// The stage that [`Stage::open`] has already attached at the mount point `on`.
    pub(super) fn found(on: OwnedFd) -> Self {
        Self { mount: on }
    }

    /// Whether `place` is on the stage. While a container is set up, the stage is attached at the mount point of
    /// `/proc`, so a path can reach the stage only through a link in an image.
    pub(super) fn has(&self, place: impl AsFd) -> Result<bool> {
        Ok(fstat(place)?.st_dev == fstat(&self.mount)?.st_dev)
    }

    /// Creates a file.
    pub(super) fn file(&self, name: &str, mode: u32) -> Result<OwnedFd> {
        let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
        openat(&self.mount, name, flags, Mode::from_raw_mode(mode))
    }

    /// A mount of one of the stage's files. The mount is not attached yet.
    pub(super) fn show(&self, name: &str) -> Result<OwnedFd> {
        again(&self.mount, name)
    }

    /// Hides the file or directory `on` by mounting an empty, read-only one over it.
    pub(super) fn cover(&self, on: impl AsFd) -> Result<()> {
        let name = if is_directory(&on)? { NOTHING } else { EMPTY };
        // Refuse a link as a precaution. Only a process with the right to mount could have replaced the stage's
        // file with a link.
        let kind =
            FileType::from_raw_mode(statat(&self.mount, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode);
        if kind == FileType::Symlink {
            return Err(rustix::io::Errno::LOOP);
        }
        let cover = self.show(name)?;
        read_only(&cover)?;
        attach(cover, on)
    }
}

/// Makes this mount read-only.
pub(super) fn read_only(mount: impl AsFd) -> Result<()> {
    let change = super::kernel::MountChange::set(MountAttrFlags::MOUNT_ATTR_RDONLY);
    change_mount(mount, change, false)
}

/// See [`super::kernel::change_mount`].
pub(super) fn change_mount(
    mount: impl AsFd,
    change: super::kernel::MountChange,
    all: bool,
) -> Result<()> {
    super::kernel::change_mount(mount, change, all)
        .map_err(|error| rustix::io::Errno::from_io_error(&error).unwrap_or(rustix::io::Errno::IO))
}
