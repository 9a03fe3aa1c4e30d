//! Replaces the mounts of a removed Unix socket with mounts of the new socket at the same path.
//!
//! A bind mount refers to an inode, and a new server cannot listen on the inode of an old socket. The old mounts
//! are recognised in the kernel's mount table, so a container gets the new socket only if it had the old socket
//! mounted.

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, Mode, OFlags, StatVfsMountFlags, fstat, fstatvfs, open};
use rustix::io::Errno;

use super::kernel::change_mount;
use super::mounted::{Home, Spot};
use super::mounts::{again, attach};
use super::spec::Propagation;
use super::{path_lookup, volumes};

/// Maximum number of mounts of one socket in a mount namespace.
const MOUNTS_MAX: usize = 16;

/// The new socket on the host. Only a single-threaded process can use this type, because it switches mount
/// namespaces.
#[derive(Debug)]
pub(crate) struct NewSocket {
    home: Home,
    file: OwnedFd,
    /// How the mounts of earlier sockets at this path appear in the mount table.
    old: Spot,
}

impl NewSocket {
    /// Opens the socket at `path`.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let (home, path) = (Home::open()?, path.canonicalize()?);
        let file = open(&path, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?;
        if !FileType::from_raw_mode(fstat(&file)?.st_mode).is_socket() {
            return Err(Errno::NOTSOCK.into());
        }
        let (device, path) = home.in_file_system(&file, &path)?;
        Ok(Self { home, file, old: Spot::Removed { device, path } })
    }

    /// Replaces the old sockets in one mount namespace.
    pub(crate) fn apply(&self, namespace: &OwnedFd) -> io::Result<()> {
        for _mount in 0..MOUNTS_MAX {
            // Copy the mount before switching namespaces, because a mount can only be copied in its own namespace.
            let new = again(&self.file, "")?;
            let replace = || {
                self.home.find_with_path(&self.old)?.map(|it| self.replace(it, &new)).transpose()
            };
            if self.home.away(namespace, replace)?.is_none() {
                break;
            }
        }
        Ok(())
    }

    /// Replaces one mount. The old mount is removed first, because the kernel refuses to mount anything on top of
    /// a removed file.
    fn replace(&self, (old, path): (OwnedFd, PathBuf), new: &OwnedFd) -> io::Result<()> {
        if !FileType::from_raw_mode(fstat(&old)?.st_mode).is_socket() {
            return Err(Errno::NOTSOCK.into());
        }
        let read_only = fstatvfs(&old)?.f_flag.contains(StatVfsMountFlags::RDONLY);
        change_mount(new, volumes::change(read_only, Propagation::Private, false), false)?;
        let root = open("/", OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        let (above, name) = path.parent().zip(path.file_name()).ok_or(Errno::NOENT)?;
        let above =
            path_lookup::existing(root, &format!("./{}", above.display()))?.ok_or(Errno::NOENT)?;
        self.home.unmount(&old)?;
        let place = path_lookup::existing(above, &name.to_string_lossy())?.ok_or(Errno::NOENT)?;
        Ok(attach(new, place)?)
    }
}
