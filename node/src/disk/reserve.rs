//! A file that reserves disk space for the run directories of tasks. If the machine reboots while the disk is
//! full, the node deletes this file, so that its tasks can start with their files on the disk.
//!
//! The node's own tables do not depend on this file: they keep their space (`state/src/store/disk/reserve.rs`).

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate};

use crate::core::Core;
use crate::disk::{self, RESERVE_BYTES};

const FILE: &str = "reserve";
/// Size of the reserve: enough for a hundred tasks.
const BYTES: u64 = 8 << 20;
/// Interval for checking whether the file can be allocated again.
const LOOK: Duration = Duration::from_secs(60);

/// Removes the reserve if the disk of `dir` is short of space. Blocks on the disk.
pub(crate) fn release(dir: &Path) {
    if disk::free_bytes(dir) >= BYTES {
        return;
    }
    match fs::remove_file(dir.join(FILE)) {
        Ok(()) => {
            tracing::warn!("the disk is full: this start uses the reserved space")
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => tracing::warn!(%error, "cannot free the reserved space"),
    }
}

/// Runs `write`. While that fails and the disk of `dir` is full, frees a part of the reserve and repeats it.
/// Blocks on the disk.
pub(crate) fn lend<E>(dir: &Path, write: &dyn Fn() -> Result<(), E>) -> Result<(), E> {
    let shrink = || {
        let file = OpenOptions::new().write(true).open(dir.join(FILE)).ok()?;
        file.set_len(file.metadata().ok()?.len().checked_sub(BYTES / 8)?).ok()
    };
    loop {
        let written = write();
        if written.is_ok() || disk::free_bytes(dir) >= BYTES / 2 || shrink().is_none() {
            return written;
        }
    }
}

/// Allocates the reserve whenever there is enough space, until cancelled.
pub(crate) async fn run(core: Arc<Core>) {
    let cancel = core.tasks.token();
    loop {
        let dir = core.data_dir.clone();
        if let Err(error) = core.work.run(move || take(&dir)).await {
            tracing::debug!(%error, "cannot reserve space for a start on a full disk");
        }
        if cancel.run_until_cancelled(swarm_net::tick::sleep(LOOK)).await.is_none() {
            return;
        }
    }
}

fn take(dir: &Path) -> io::Result<()> {
    let path = dir.join(FILE);
    let is_whole = fs::metadata(&path).is_ok_and(|it| it.len() >= BYTES);
    if is_whole || disk::free_bytes(dir) < RESERVE_BYTES + BYTES {
        return Ok(());
    }
    let file =
        OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&path)?;
    fallocate(&file, FallocateFlags::empty(), 0, BYTES).map_err(|error| {
        // A partial reservation is useless, and not every file system supports preallocation.
        fs::remove_file(&path).ok();
        error.into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_is_reserved_while_there_is_enough() {
        let dir = tempfile::tempdir().expect("a directory");
        for _ in 0..2 {
            take(dir.path()).expect("the disk has enough space");
            let kept = fs::metadata(dir.path().join(FILE)).expect("the reserve was created");
            assert_eq!(kept.len(), BYTES);
        }
        release(dir.path());
        assert!(dir.path().join(FILE).exists(), "the reserve is kept while the disk is not full");
    }
}
