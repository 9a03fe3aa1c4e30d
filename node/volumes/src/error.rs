//! Errors about a volume's directory, with messages for users.

use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use swarm_file::shown::plain;
use swarm_model::units::Bytes;

/// Why a volume could not be read or changed. Its existing files are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A system call failed.
    #[error("cannot {what} {}: {source}", path.display())]
    Io {
        /// What the call was for, such as `open`.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the system call.
        source: io::Error,
    },
    /// This node has no such volume.
    #[error("volume {name} has no data on this node")]
    NoData {
        /// The volume.
        name: String,
    },
    /// The image's files have not been copied completely. They are copied when the first task starts.
    #[error(
        "volume {name} was only partly filled from the image on this node: export it once its task is running"
    )]
    HalfFilled {
        /// The volume.
        name: String,
    },
    /// The volume already has data.
    #[error(
        "volume {name} already has data on this node: import into a new volume, or add --replace"
    )]
    HasData {
        /// The volume.
        name: String,
    },
    /// The archive does not have the directories that it should restore.
    #[error(
        "the archive does not have the lost data of volume {name}, so nothing was imported: use an archive with \
         the directory {missing}"
    )]
    WrongArchive {
        /// The volume.
        name: String,
        /// The directories that the archive lacks, formatted for the message.
        missing: String,
    },
    /// A task started using the volume during an import.
    #[error(
        "a task on this node began to use volume {name} before the import was done: stop it, and import again"
    )]
    InUse {
        /// The volume.
        name: String,
    },
    /// A task started using the volume just before its data were to be deleted.
    #[error("a task on this node has just begun to use volume {name}, so nothing was deleted")]
    Mounted {
        /// The volume.
        name: String,
    },
    /// The archive is damaged or refused, or the disk is full.
    #[error(transparent)]
    Archive(Box<swarm_images::Error>),
    /// The archive cannot be written, usually because its receiver is gone.
    #[error("the archive cannot be written: {0}")]
    Unread(#[source] io::Error),
    /// A file of the volume cannot be packed.
    #[error("{entry} is refused: {why}")]
    Refused {
        /// Its path.
        entry: String,
        /// What is wrong with the file.
        why: String,
    },
    /// A copy does not fit on the disk.
    #[error("the copy does not fit: it needs {needed}, and the disk can spare {free}")]
    NoRoom {
        /// The size of the copy.
        needed: Bytes,
        /// The free space beyond the reserve.
        free: Bytes,
    },
    /// A copy of this size does not fit into a quota.
    #[error("the copy does not fit: its {0} exceed the storage quota of the namespace")]
    OverQuota(Bytes),
    /// The last pass of a snapshot has reached its time limit.
    #[error("too many files have changed to copy them within the time limit of the freeze")]
    FrozenTooLong,
    /// A file has changed during the last pass of a copy.
    #[error(
        "{entry} has changed although no task could write: end the program that writes to the volume"
    )]
    Torn {
        /// Its path.
        entry: String,
    },
    /// The connection of a move has broken. Another attempt may succeed.
    #[error("the connection between the nodes has broken: {0}")]
    Link(#[source] io::Error),
    /// Any other reason, for users.
    #[error("{0}")]
    Other(String),
}

impl Error {
    /// The error for a system call that failed. `what` is the operation on the file at `path`.
    pub(crate) fn io(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { what, path, source }
    }

    /// Like [`Self::io`], for errors of `rustix`.
    pub(crate) fn errno(what: &'static str, path: &Path) -> impl FnOnce(Errno) -> Self {
        let failed = Self::io(what, path);
        move |error| failed(error.into())
    }

    /// An error for a file that cannot be packed.
    pub(crate) fn refused(entry: &Path, why: impl Into<String>) -> Self {
        Self::Refused { entry: plain(entry), why: why.into() }
    }
}
