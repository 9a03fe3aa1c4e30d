//! A read-only mount of the binary that starts containers. Without this mount, a program in a container could open
//! the binary (`/proc/PID/exe`) and replace it. The replacement would run as root on the host at the next start.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, open};

use super::mounts::{again, read_only};

/// The binary to execute.
#[derive(Debug)]
pub(crate) struct Binary {
    path: PathBuf,
    _mount: Option<OwnedFd>,
}

impl Binary {
    /// Creates a read-only mount of `file` without copying it. If this process is not allowed to mount, `file` is
    /// used directly. That is safe because such a process cannot start containers.
    pub(crate) fn seal(file: &Path) -> Self {
        match mount(file) {
            Ok(mount) => {
                let path = format!("/proc/self/fd/{}", mount.as_raw_fd()).into();
                Self { path, _mount: Some(mount) }
            }
            Err(_refused) => Self { path: file.to_owned(), _mount: None },
        }
    }

    /// The path that children of this process use to execute the binary.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

fn mount(file: &Path) -> io::Result<OwnedFd> {
    let mount = again(open(file, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?, "")?;
    read_only(&mount)?;
    // Check that a child will be able to open the binary at this path.
    File::open(format!("/proc/self/fd/{}", mount.as_raw_fd()))?;
    Ok(mount)
}
