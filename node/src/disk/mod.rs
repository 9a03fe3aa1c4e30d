//! Detects a full disk, on which only changes that free space are accepted. Also distinguishes a read-only disk
//! from other failures.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

pub(crate) mod cleanup;
pub(crate) mod reserve;

/// Below this much free space, the disk counts as full.
pub(crate) const RESERVE_BYTES: u64 = 24 << 20;
/// Approximate amount of data that a node writes when it starts.
const START_BYTES: u64 = 2 << 20;
/// How long the free space reported by the file system is cached.
const FRESH: Duration = Duration::from_millis(200);

/// Monitors the free space of one directory's file system.
#[derive(Debug)]
pub struct DiskGuard {
    dir: PathBuf,
    last: Mutex<Option<(Instant, u64)>>,
}

impl DiskGuard {
    /// Monitors the file system of `dir`.
    pub fn new(dir: PathBuf) -> Self {
        Self { dir, last: Mutex::new(None) }
    }

    /// Whether there is enough space for clients' writes.
    ///
    /// # Errors
    /// When there is not enough space. The error is the message for the client.
    pub fn check(&self) -> Result<(), String> {
        let free = self.free_bytes();
        if free >= RESERVE_BYTES {
            return Ok(());
        }
        Err(format!(
            "the disk of this node is full ({} has {} KiB left, and changes need {} MiB): `swarm system df` \
             shows what takes the space; with a leader, commands that stop or remove something still work",
            self.dir.display(),
            free / 1024,
            RESERVE_BYTES >> 20
        ))
    }

    /// The free space; unlimited if the file system does not report it.
    fn free_bytes(&self) -> u64 {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((at, free)) = *last
            && at.elapsed() < FRESH
        {
            return free;
        }
        let free = free_bytes(&self.dir);
        *last = Some((Instant::now(), free));
        free
    }
}

/// The message for a change that no leader has answered while the disk is full. It names only commands that need
/// no leader.
pub(crate) fn full_without_leader(may_apply: bool) -> String {
    let fate =
        if may_apply { "the change may still be applied later" } else { "nothing was changed" };
    format!(
        "no quorum: this node reaches no leader, and even a removal needs one; {fate}; `swarm status` \
         shows the voters. Also, the disk of this node is full, which can keep a manager from leading. \
         Without a leader, `docker pause` halts a standalone container, `docker stop` ends one that has \
         no --restart, and `swarm exec TASK rm FILE` and `swarm image prune` free space"
    )
}

/// The space that this process's user may still use on the disk of `dir`; unlimited if the system does not report
/// the free space.
pub(crate) fn free_bytes(dir: &Path) -> u64 {
    rustix::fs::statvfs(dir).map_or(u64::MAX, |stat| stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// Whether the disk of `dir` has space and inodes for the run directories of tasks.
pub(crate) fn has_room_for_tasks(dir: &Path) -> bool {
    // Some file systems have no limit on the number of files, and report 0.
    let lacks_inodes = rustix::fs::statvfs(dir).is_ok_and(|it| it.f_files > 0 && it.f_favail == 0);
    free_bytes(dir) >= START_BYTES && !lacks_inodes
}

/// Whether the disk of `dir` has space for the data that a starting node writes. The check also writes 4 KiB to
/// the disk, so it blocks the calling thread.
pub(crate) fn takes_writes(dir: &Path) -> bool {
    if free_bytes(dir) < START_BYTES {
        return false;
    }
    let path = dir.join(".write-test");
    let write = || {
        let mut options = OpenOptions::new();
        let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&path)?;
        file.write_all(&[0x5a; 4096])?;
        file.sync_data()
    };
    let written: io::Result<()> = write();
    fs::remove_file(&path).ok();
    written.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    use swarm_state::store;
    use swarm_state::store::unwritable::is_unwritable;

    use crate::config::ConfigError;

    #[test]
    fn a_read_only_disk_is_distinguished_from_other_failures() {
        let full = || io::Error::from(io::ErrorKind::StorageFull);
        let config = |source| ConfigError::Io { action: "write", path: PathBuf::new(), source };
        assert!(is_unwritable(&config(full())));
        assert!(is_unwritable(&config(io::ErrorKind::ReadOnlyFilesystem.into())));
        assert!(is_unwritable(&store::Error::DiskFull { path: PathBuf::new() }));
        assert!(is_unwritable(&io::Error::other(io::Error::other(full()))));
        assert!(!is_unwritable(&config(io::ErrorKind::PermissionDenied.into())));
        assert!(takes_writes(&std::env::temp_dir()));
        assert!(!takes_writes(Path::new("/proc/self")));
    }

    #[test]
    fn a_full_disk_without_a_leader_names_the_leader_as_the_cause() {
        let said = full_without_leader(false);
        assert!(said.starts_with("no quorum: this node reaches no leader"), "{said}");
        for part in ["nothing was changed", "the disk of this node is full", "swarm image prune"] {
            assert!(said.contains(part), "{said}");
        }
        assert!(!said.contains("still work"), "{said}");
        assert!(full_without_leader(true).contains("may still be applied"));
    }

    #[test(one_thread)]
    async fn a_disk_with_enough_or_unknown_space_accepts_writes() {
        let guard = DiskGuard::new(PathBuf::from("/nonexistent"));
        assert_eq!(guard.check(), Ok(()));
        *guard.last.lock().expect("unpoisoned") = Some((Instant::now(), RESERVE_BYTES - 1));
        let refusal = guard.check().expect_err("below the reserve");
        assert!(refusal.contains("disk of this node is full"), "{refusal}");
    }
}
