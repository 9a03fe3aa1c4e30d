//! Keeps a new file under a temporary name until the file is complete. Only the complete file replaces an existing
//! file with the final name, so the existing file survives a failed copy.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::fd::{AsRawFd as _, OwnedFd};

use rustix::fs::{AtFlags, CWD, Mode, OFlags, linkat, openat, renameat, statat, unlinkat};
use rustix::io::Errno;

/// A temporary name in a directory. Its file is removed when this value is dropped.
#[derive(Debug)]
pub(super) struct Part<'a> {
    dir: &'a OwnedFd,
    name: OsString,
}

impl<'a> Part<'a> {
    /// Chooses an unused name.
    pub(super) fn new(dir: &'a OwnedFd) -> Result<Self, Errno> {
        let name = OsString::from(format!(".swarm-cp-{}", std::process::id()));
        let part = Self { dir, name };
        // Remove any file with this name that a killed copy has left behind.
        match unlinkat(dir, &part.name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(part),
            Err(error) => Err(error),
        }
    }

    /// The name.
    pub(super) fn name(&self) -> &OsStr {
        &self.name
    }

    /// Creates a file with `mode`, reduced by the umask. If the file system supports unnamed files, the file is
    /// created without a name, so that nothing remains if this process is killed.
    pub(super) fn file(&self, mode: Mode) -> Result<NewFile, Errno> {
        let flags = OFlags::WRONLY | OFlags::CLOEXEC;
        if let Ok(file) = openat(self.dir, ".", flags | OFlags::TMPFILE, mode) {
            let own = format!("/proc/self/fd/{}", file.as_raw_fd());
            // An unnamed file gets its name through its path in `/proc`. Check that path now, because `/proc` may
            // be hidden from this process.
            if statat(CWD, &own, AtFlags::empty()).is_ok() {
                return Ok(NewFile { file: file.into(), nameless: Some(own) });
            }
        }
        let flags = flags | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW;
        Ok(NewFile { file: openat(self.dir, &self.name, flags, mode)?.into(), nameless: None })
    }

    /// Gives `new` the temporary name, if the file has no name yet.
    pub(super) fn take(&self, new: &NewFile) -> Result<(), Errno> {
        match &new.nameless {
            Some(own) => linkat(CWD, own, self.dir, &self.name, AtFlags::SYMLINK_FOLLOW),
            None => Ok(()),
        }
    }

    /// Renames the file to its final name.
    pub(super) fn replace(self, name: &OsStr) -> Result<(), Errno> {
        renameat(self.dir, &self.name, self.dir, name)
    }
}

impl Drop for Part<'_> {
    fn drop(&mut self) {
        // Unlink the temporary name even after a rename. If the temporary and the final name are hard links to the
        // same file, a rename keeps both names.
        unlinkat(self.dir, &self.name, AtFlags::empty()).ok();
    }
}

/// A file that is being written.
#[derive(Debug)]
pub(super) struct NewFile {
    /// The open file.
    pub(super) file: File,
    /// The path of the open file in `/proc`, if it has no name yet.
    nameless: Option<String>,
}
