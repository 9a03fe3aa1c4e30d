//! Reads build contexts and image layers, and writes archives.
//!
//! Paths and links in contexts and layers are not trusted. Every file is opened with `swarm_images::files::open`,
//! which follows no symlink. The module `resolve` follows symlinks itself, and never leaves the root of the
//! context or the layers. This module never writes to a context or a layer.

mod archive;
mod changes;
mod context;
mod diff;
mod entry;
mod owner;
mod resolve;
mod selection;
mod squash;
#[cfg(test)]
mod tests;
mod tree;
mod upper;
mod walk;

pub(crate) use archive::Archive;
pub(crate) use changes::Changes;
pub use context::pack_context;
pub use diff::ChangeKind;
pub(crate) use diff::{diff, pack_tree};
pub(crate) use entry::{Entry, Kind};
pub(crate) use owner::owner;
pub(crate) use selection::{Selection, find, matching, text};
pub(crate) use squash::squash;
pub(crate) use tree::TreeNode;
pub(crate) use upper::Upper;
