//! Paths of the node in which a tenant may create links at any time. No link in such a path is followed.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};

/// A file or directory that was reached without a link.
#[derive(Debug)]
pub struct Exact(OwnedFd);

impl Exact {
    /// Fails with `ELOOP` if the path has a link.
    pub fn open(path: &Path) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::CLOEXEC;
        Ok(Self(openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS)?))
    }

    /// A path that leads to the same file while this value exists.
    pub fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }
}

/// Runs `test` on `path`. If `is_exact` is set, a path that is missing or has a link fails without the test.
pub fn passes(path: &Path, is_exact: bool, test: impl FnOnce(&Path) -> bool) -> bool {
    if is_exact { Exact::open(path).is_ok_and(|it| test(&it.path())) } else { test(path) }
}
