//! Creates terminals in the `/dev/pts` of a running container, so that their names are valid in the container.
//!
//! The container's programs can replace anything in its `/dev`, and the caller has all rights on the host. Only
//! the `ptmx` of a devpts file system is therefore opened: programs cannot create or rename files there.

use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::fs::{FsWord, OFlags, ResolveFlags, fstatfs};
use rustix::io::{Errno, Result};

use super::path_lookup;

/// The type of the file system for terminals, from `linux/magic.h`.
const DEVPTS_MAGIC: FsWord = 0x1cd1;

/// Opens the master of a new terminal in the container with the root directory `root`.
pub(crate) fn open_master(root: impl AsFd) -> Result<OwnedFd> {
    let how = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    let dir = path_lookup::open(root, Path::new("dev/pts"), OFlags::PATH | OFlags::DIRECTORY, how)?;
    if fstatfs(&dir)?.f_type != DEVPTS_MAGIC {
        return Err(Errno::NODEV);
    }
    // `NO_XDEV` refuses a file that is mounted on top of `ptmx`.
    let how = how | ResolveFlags::NO_XDEV;
    path_lookup::open(dir, Path::new("ptmx"), OFlags::RDWR | OFlags::NOCTTY, how)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_link_or_an_ordinary_directory_is_refused() {
        let home = tempfile::tempdir().unwrap();
        let (root, pts) = (File::open(home.path()).unwrap(), home.path().join("dev/pts"));
        fs::create_dir_all(&pts).unwrap();
        fs::write(pts.join("ptmx"), "").unwrap();
        assert_eq!(open_master(&root).unwrap_err(), Errno::NODEV);
        fs::rename(&pts, home.path().join("dev/other")).unwrap();
        symlink("other", &pts).unwrap();
        assert_eq!(open_master(&root).unwrap_err(), Errno::LOOP);
    }
}
