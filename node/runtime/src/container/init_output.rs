//! `/proc/1/fd/1` and `/proc/1/fd/2` of a container with an init process. Images write their logs there.
//!
//! The init process is a fork of the supervisor, so it must stay hidden from the container, and the kernel then
//! refuses its descriptors. A directory with two named pipes covers them.

use std::fs::File;
use std::os::fd::OwnedFd;

use rustix::fs::{AtFlags, FileType, Mode, OFlags, chmodat, mkdirat, mknodat, open, openat};
use rustix::io::Result;

use super::mounts::{PLAIN, attach, fresh, read_only};

/// The mount point of a second `/proc` in a privileged container.
const WHOLE_PROC: &str = ".proc";

/// The directory with the pipes, before it is mounted.
#[derive(Debug)]
pub(crate) struct InitOutput(OwnedFd);

impl InitOutput {
    pub(crate) fn new() -> Result<Self> {
        let dir = fresh("tmpfs", &[("mode", "555")], PLAIN)?;
        for name in ["1", "2"] {
            mknodat(&dir, name, FileType::Fifo, Mode::empty(), 0)?;
            // The program's user is not known yet.
            chmodat(&dir, name, Mode::from_raw_mode(0o622), AtFlags::empty())?;
        }
        mkdirat(&dir, WHOLE_PROC, Mode::empty())?;
        read_only(&dir)?;
        Ok(Self(dir))
    }

    /// The reading and the writing end of the pipe that stands for `descriptor`.
    pub(crate) fn ends(&self, descriptor: &str) -> Result<(File, File)> {
        let end = |access: OFlags| {
            let flags = access | OFlags::NONBLOCK | OFlags::CLOEXEC;
            openat(&self.0, descriptor, flags, Mode::empty()).map(File::from)
        };
        Ok((end(OFlags::RDONLY)?, end(OFlags::WRONLY)?))
    }

    /// Mounts the directory. Runs in the init process, before the container has any program.
    pub(crate) fn mount(&self, is_privileged: bool) -> Result<()> {
        let place = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        attach(&self.0, open("/proc/1/fd", place, Mode::empty())?)?;
        if is_privileged {
            // A nested user namespace may mount `/proc` only if it sees one of which no part is covered.
            attach(fresh("proc", &[], PLAIN)?, openat(&self.0, WHOLE_PROC, place, Mode::empty())?)?;
        }
        Ok(())
    }
}
