//! The progress of an upgrade, stored in the data directory.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};
use swarm_model::id::RequestId;

use super::keys::Rotation;
use crate::exit::Failure;

const RECORD: &str = "upgrade.json";
const LOCK: &str = "upgrade.lock";

/// An upgrade of one node. Other versions of swarm also read this record, so new fields need a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The file that is replaced.
    pub(crate) program: PathBuf,
    /// The program that performs the upgrade. It is known to work on this machine, unlike the new program.
    pub(crate) helper: PathBuf,
    /// The version before the upgrade.
    pub(crate) from: String,
    /// The new version.
    pub(crate) to: String,
    /// Time limit for the node to rejoin its cluster, in milliseconds.
    pub(crate) within_ms: u64,
    /// The next step.
    pub(crate) step: Step,
    /// Identifies the upgrade if a manager asked for it.
    #[serde(default)]
    pub(crate) request: Option<RequestId>,
    /// The change of keys that takes effect when the upgrade succeeds.
    #[serde(default)]
    pub(crate) rotation: Option<Rotation>,
}

/// The next step of an upgrade. Each step can be repeated after an interruption.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Put the new program in place, and restart the daemon.
    Replace,
    /// Wait until the node has rejoined its cluster.
    Rejoin,
    /// Put the old program back and restart the daemon. The string is the reason.
    Restore(String),
    /// The upgrade is complete: the new program runs.
    Done,
    /// The upgrade has failed for this reason: the old program runs again.
    Restored(String),
}

impl Step {
    /// Whether nothing is left to do.
    pub(crate) fn is_last(&self) -> bool {
        match self {
            Self::Replace | Self::Rejoin | Self::Restore(_) => false,
            Self::Done | Self::Restored(_) => true,
        }
    }
}

impl Record {
    /// The last upgrade of a data directory, if there was one.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub(crate) fn load(data_dir: &Path) -> Result<Option<Self>, Failure> {
        let path = data_dir.join(RECORD);
        let failed = |error: &dyn std::fmt::Display| {
            Failure::failed(format!("cannot read {}: {error}", path.display()))
        };
        match swarm_file::read(&path) {
            Ok(text) => serde_json::from_slice(&text).map(Some).map_err(|error| failed(&error)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(failed(&error)),
        }
    }

    /// Stores the record durably.
    ///
    /// # Errors
    /// When the disk fails. In that case, the previous record stays valid.
    pub(crate) fn save(&self, data_dir: &Path) -> Result<(), Failure> {
        let path = data_dir.join(RECORD);
        let written = serde_json::to_vec(self).map_err(io::Error::from);
        written
            .and_then(|text| swarm_file::write(&path, &text))
            .map_err(|error| Failure::failed(format!("cannot write {}: {error}", path.display())))
    }

    /// Removes the record, if that is possible.
    pub(crate) fn remove(data_dir: &Path) {
        swarm_file::remove(&data_dir.join(RECORD)).ok();
    }
}

/// A lock that lets one process at a time upgrade the node of a data directory. The kernel releases the lock when
/// the process exits.
#[derive(Debug)]
pub(crate) struct Lock {
    _file: swarm_file::FileLock,
}

impl Lock {
    /// Takes the lock; `None` if another process has it.
    ///
    /// # Errors
    /// Disk errors.
    pub(crate) fn take(data_dir: &Path) -> Result<Option<Self>, Failure> {
        let path = data_dir.join(LOCK);
        let failed =
            |error: io::Error| Failure::failed(format!("cannot lock {}: {error}", path.display()));
        let mut options = File::options();
        let file = options.write(true).create(true).truncate(false).open(&path).map_err(failed)?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Some(Self { _file: file.into() })),
            Err(rustix::io::Errno::WOULDBLOCK) => Ok(None),
            Err(error) => Err(failed(error.into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_is_read_as_it_was_written_and_one_process_has_the_lock() {
        let home = tempfile::tempdir().unwrap();
        assert_eq!(Record::load(home.path()), Ok(None));
        let record = Record {
            program: "/usr/bin/swarm".into(),
            helper: "/usr/bin/swarm.old".into(),
            from: "0.2.0".to_owned(),
            to: "0.3.0".to_owned(),
            within_ms: 60_000,
            step: Step::Restore("it ended".to_owned()),
            request: None,
            rotation: None,
        };
        record.save(home.path()).unwrap();
        assert_eq!(Record::load(home.path()), Ok(Some(record)));
        let lock = Lock::take(home.path()).unwrap();
        assert!(lock.is_some() && Lock::take(home.path()).unwrap().is_none());
        drop(lock);
        assert!(Lock::take(home.path()).unwrap().is_some());
    }
}
