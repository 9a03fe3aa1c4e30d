//! Why an operation on a repository has failed.

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::path::Path;

/// A failure. Existing backups stay as they are, and each operation can be repeated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The target has no such repository.
    #[error("the target has no such backup repository")]
    Missing,
    /// No key of the repository opens with the password.
    #[error("the password of the backup repository is wrong")]
    WrongPassword,
    /// The target has no room.
    #[error("the backup target is full: {0}")]
    Full(String),
    /// The target cannot be reached, or refuses.
    #[error("the backup target cannot be used: {0}")]
    Unavailable(String),
    /// Data are missing or have changed.
    #[error("the backup repository is damaged: {0}")]
    Damaged(String),
    /// restic works on the repository.
    #[error(
        "the backup repository is locked by {0}: wait for that program, or run `restic unlock`"
    )]
    Locked(String),
    /// The files to save or to restore cannot be read or written.
    #[error("{0}")]
    Files(String),
    /// This file has changed although its writers were at rest.
    #[error("{0} has changed during the backup")]
    Torn(String),
    /// The files were not read in the time for which their writers may rest.
    #[error("reading the changed files takes too long")]
    Late,
    /// See [`crate::Control::cancel`].
    #[error("the operation was cancelled")]
    Cancelled,
}

impl Error {
    pub(crate) fn of_target(path: &str, error: &io::Error) -> Self {
        match error.kind() {
            ErrorKind::NotFound => Self::Damaged(format!("{path} is missing")),
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Self::Full(error.to_string()),
            _ => Self::Unavailable(error.to_string()),
        }
    }

    pub(crate) fn of_file(verb: &str, path: &Path, why: &dyn Display) -> Self {
        Self::Files(format!("cannot {verb} {path:?}: {why}"))
    }
}

/// Turns damage into `None`.
pub(crate) fn intact<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Damaged(_)) => Ok(None),
        other => other.map(Some),
    }
}
