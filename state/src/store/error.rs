//! Errors of the tables on disk, as one enum. The variants differ in what the caller can do.
//!
//! The messages are for people: what failed, on which file, why, and the next step.

use std::io;
use std::path::{Path, PathBuf};

use swarm_file::vault::Locked;
use swarm_model::id::{ClusterId, NodeId};

use super::impact::{Impact, Table};

/// An error of a table. Unless a variant says otherwise, nothing changed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An operation other than a sync failed. It may be retried.
    #[error("cannot {what} {path}")]
    Io {
        /// The operation, as a verb.
        what: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// The system's reason.
        #[source]
        source: io::Error,
    },
    /// The disk is full. The table stays usable, and the same write may be retried later.
    #[error("the disk is full at {path}: free some space, and the node continues automatically")]
    DiskFull {
        /// The file that could not grow.
        path: PathBuf,
    },
    /// A sync failed, now or earlier. Later writes may be lost, so all tables of the store refuse writes until
    /// the process is restarted. Never retry.
    #[error("a sync of {path} failed ({why}): replace or check the disk, then restart the node")]
    Poisoned {
        /// The file whose sync failed.
        path: PathBuf,
        /// The system's reason at that time.
        why: String,
    },
    /// Stored bytes differ from what was written. Nothing was changed.
    #[error("{file} ({table}) is damaged at byte {offset}: {what}; {}", table.advice())]
    Damaged {
        /// The table that the file belongs to.
        table: Table,
        /// The damaged file.
        file: PathBuf,
        /// The position of the damage, in bytes from the start of the file.
        offset: u64,
        /// A description of the mismatch.
        what: String,
    },
    /// A table is older than the other tables indicate. Either the table is an old copy, or the disk lost data
    /// that it had reported as synced. Nothing was changed.
    #[error(
        "{file} ({table}) has {found}, but {expected} was stored durably here before: it is an \
         old copy or the disk lost writes; {}", table.advice()
    )]
    RolledBack {
        /// The table that is too old.
        table: Table,
        /// The table's file or folder.
        file: PathBuf,
        /// The expected position.
        expected: String,
        /// The actual position.
        found: String,
    },
    /// Another process uses the data directory.
    #[error("{dir} is in use by {}: stop it, or choose another --data-dir", holder(.pid))]
    InUse {
        /// The data directory.
        dir: PathBuf,
        /// The id of that process, if it could be read.
        pid: Option<u32>,
    },
    /// The folder was written by a newer program.
    #[error("{path} has format {found}, this program knows up to {known}: use a newer swarm")]
    OtherFormat {
        /// The file or folder.
        path: PathBuf,
        /// Its format.
        found: u32,
        /// The newest format known here.
        known: u32,
    },
    /// An intact file does not fit the keys of the data directory.
    #[error("cannot open {path}")]
    Locked {
        /// The file.
        path: PathBuf,
        /// What does not fit.
        #[source]
        source: Locked,
    },
    /// A conversion has met another operation, and must be repeated.
    #[error("the store is writing a snapshot or closing")]
    Busy,
    /// The folder belongs to another cluster.
    #[error("the data directory belongs to cluster {found}, not {expected}: choose another one")]
    OtherCluster {
        /// The expected cluster.
        expected: ClusterId,
        /// The cluster on disk.
        found: ClusterId,
    },
    /// The folder belongs to another node.
    #[error("the data directory belongs to node {found}, not {expected}: choose another one")]
    OtherNode {
        /// The expected node.
        expected: NodeId,
        /// The node on disk.
        found: NodeId,
    },
    /// A record exceeds the size limit of its table.
    #[error("a record of {size} bytes is over the table's limit of {limit}")]
    TooLarge {
        /// The size in bytes.
        size: usize,
        /// The size limit in bytes.
        limit: usize,
    },
    /// The caller left a gap in the log, or tried to overwrite existing records.
    #[error("log record {found} cannot be appended: {expected} comes next")]
    NotNext {
        /// The index that comes next.
        expected: u64,
        /// The index that was given.
        found: u64,
    },
    /// The record is not in the log: it was purged, cut off or not written yet.
    #[error("log record {index} is not here")]
    Absent {
        /// The requested index.
        index: u64,
    },
}

/// Whether the error came from the device, as opposed to a rule of the file system.
fn is_disk_error(error: &io::Error) -> bool {
    const EIO: i32 = 5;
    const EUCLEAN: i32 = 117;
    const EROFS: i32 = 30;
    matches!(error.raw_os_error(), Some(EIO | EUCLEAN | EROFS))
}

fn holder(pid: &Option<u32>) -> String {
    pid.map_or_else(|| "another process".to_owned(), |pid| format!("process {pid}"))
}

impl Error {
    /// Wraps a failed operation on `path`; a full disk gets its own variant.
    pub(crate) fn io(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::DiskFull { path },
            _other => Self::Io { what, path, source },
        }
    }

    pub(crate) fn damaged(table: Table, file: &Path, offset: u64, what: impl Into<String>) -> Self {
        Self::Damaged { table, file: file.to_owned(), offset, what: what.into() }
    }

    /// The consequence for the whole node.
    pub fn impact(&self) -> Impact {
        match self {
            Self::Damaged { table, .. } | Self::RolledBack { table, .. } => table.impact(),
            Self::Poisoned { .. } => Impact::Disk,
            Self::Io { source, .. } if is_disk_error(source) => Impact::Disk,
            Self::DiskFull { .. } => Impact::Full,
            Self::Io { .. }
            | Self::InUse { .. }
            | Self::Locked { .. }
            | Self::Busy
            | Self::OtherFormat { .. }
            | Self::OtherCluster { .. }
            | Self::OtherNode { .. }
            | Self::TooLarge { .. }
            | Self::NotNext { .. }
            | Self::Absent { .. } => Impact::Nothing,
        }
    }

    /// Finds a store error inside another error, even if it passed through [`io::Error`] and other wrappers.
    pub fn find<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a Self> {
        let mut next = Some(error);
        while let Some(error) = next {
            if let Some(found) = error.downcast_ref::<Self>() {
                return Some(found);
            }
            // `io::Error::source` skips the wrapped error, so get that error with `get_ref`.
            let wrapped = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
            next = match wrapped {
                Some(wrapped) => Some(wrapped),
                None => error.source(),
            };
        }
        None
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let kind = match &error {
            Error::Io { source, .. } => source.kind(),
            Error::DiskFull { .. } => io::ErrorKind::StorageFull,
            Error::Damaged { .. } | Error::RolledBack { .. } => io::ErrorKind::InvalidData,
            Error::InUse { .. } | Error::Busy => io::ErrorKind::ResourceBusy,
            Error::TooLarge { .. } | Error::NotNext { .. } => io::ErrorKind::InvalidInput,
            Error::Absent { .. } => io::ErrorKind::NotFound,
            Error::Poisoned { .. }
            | Error::Locked { .. }
            | Error::OtherFormat { .. }
            | Error::OtherCluster { .. }
            | Error::OtherNode { .. } => io::ErrorKind::Other,
        };
        Self::new(kind, error)
    }
}
