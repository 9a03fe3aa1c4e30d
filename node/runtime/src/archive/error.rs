//! Errors that occur while copying files. The messages are written for users.

use std::io;
use std::path::Path;

use swarm_file::shown::plain;

/// An error during a copy. All entries before the error were copied, and no later entries.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// The path uses `..` or a link to leave the directory to which the copy is confined.
    #[error("{path} leads out of the accessible directory")]
    Outside {
        /// The path.
        path: String,
    },
    /// The path does not exist.
    #[error("{path}: no such file or directory")]
    Missing {
        /// The path.
        path: String,
    },
    /// An entry is refused.
    #[error("{entry} is refused: {why}; nothing after it was copied")]
    Refused {
        /// Its path.
        entry: String,
        /// The reason.
        why: String,
    },
    /// The bytes are not a valid archive, or its end is missing.
    #[error("the archive cannot be read: {0}")]
    Damaged(#[source] io::Error),
    /// The program that was reading the archive has disconnected.
    #[error("the archive cannot be written: {0}")]
    Unread(#[source] io::Error),
    /// An error of the system.
    #[error("cannot {what} {path}: {source}")]
    Io {
        /// The attempted operation.
        what: &'static str,
        /// The path.
        path: String,
        /// The system's error.
        source: io::Error,
    },
}

impl ArchiveError {
    /// The error for a refused entry.
    pub(crate) fn refused(entry: &Path, why: impl Into<String>) -> Self {
        Self::Refused { entry: plain(entry), why: why.into() }
    }

    /// The error for a failed system call on `path`. `what` names the operation.
    pub(crate) fn at(what: &'static str, path: &Path, error: rustix::io::Errno) -> Self {
        let path = plain(path);
        match error {
            rustix::io::Errno::XDEV => Self::Outside { path },
            rustix::io::Errno::NOENT => Self::Missing { path },
            error => Self::Io { what, path, source: error.into() },
        }
    }
}
