//! Copies files from and to one directory as a tar stream, for `swarm cp`. Files outside of the directory are
//! never accessed. For [`Transfer::Restore`], that directory is the root of a container.
//!
//! The kernel confines every path lookup to the directory (`openat2`), so no link can escape from the directory,
//! even if links change during the copy. If an entry is refused, the error names that entry, and no later entry is
//! read or written.

mod confined_path;
mod error;
mod input;
mod link;
mod metadata;
mod pack;
mod partial_file;

mod restore;
mod skipped_files;
#[cfg(test)]
mod tests;
mod unpack;
mod walk;

use serde::{Deserialize, Serialize};

pub(crate) use confined_path::Links;
pub use confined_path::enter;
pub use error::ArchiveError;
pub use metadata::FileFacts;
pub(crate) use metadata::look;
pub use pack::{pack, pack_as};
pub(crate) use pack::{pack_entry, pack_with};
pub use restore::Owners;
pub(crate) use restore::{Ownership, restore};
pub use skipped_files::SkippedFiles;
pub(crate) use unpack::unpack_with;
pub use unpack::{Naming, unpack};

/// A transfer. Paths are relative to a directory; `/` is the directory itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub enum Transfer {
    /// Reads files as a tar stream.
    #[serde(rename_all = "PascalCase")]
    Pack {
        /// A file or a directory.
        path: String,
    },
    /// Writes the files of a tar stream.
    #[serde(rename_all = "PascalCase")]
    Unpack {
        /// A directory, or the new name of the copied file or directory.
        path: String,
        /// Whether `path` is a directory or a new name.
        naming: Naming,
    },
    /// Reads the metadata of a file, as JSON.
    #[serde(rename_all = "PascalCase")]
    Look {
        /// A file, a directory or a link.
        path: String,
    },
    /// The same as `Pack`, but if `path` is a link, the link itself is packed. Links in the parent directories of
    /// `path` are followed, even if their targets are absolute.
    #[serde(rename_all = "PascalCase")]
    PackEntry {
        /// A file, a directory or a link.
        path: String,
    },
    /// Writes the files of a tar stream with their owners and modes. Links may have any target. Only for
    /// containers.
    #[serde(rename_all = "PascalCase")]
    Restore {
        /// An existing directory. Absolute names in the archive are relative to it.
        path: String,
        /// Who owns the files.
        owners: Owners,
    },
}
