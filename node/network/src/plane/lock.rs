//! The lock that allows only one data plane in a directory. A data plane holds it from its start until it exits.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use swarm_file::FileLock;

use crate::time;

/// The file that a running data plane locks.
const LOCK: &str = "lock";
/// Pause between two attempts to take the lock.
const PAUSE: Duration = Duration::from_millis(20);
/// Maximum number of attempts. The previous data plane may still be exiting.
const ATTEMPTS: u32 = 250;

/// Takes the lock. Dropping the file releases it.
pub(super) fn take(dir: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    let lock = options.write(true).create(true).truncate(false).mode(0o600).open(dir.join(LOCK))?;
    for _ in 0..ATTEMPTS {
        match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => return Ok(lock),
            Err(Errno::WOULDBLOCK) => time::pause(PAUSE),
            Err(error) => return Err(error.into()),
        }
    }
    Err(io::Error::other("another data plane is running"))
}

/// Whether a data plane lives in `dir`. It may still be starting, or already exiting.
pub fn is_running(dir: &Path) -> bool {
    let is_held = |lock: FileLock| {
        flock(&*lock, FlockOperation::NonBlockingLockShared) == Err(Errno::WOULDBLOCK)
    };
    File::open(dir.join(LOCK)).map(FileLock::from).is_ok_and(is_held)
}
