//! Copies a directory tree in passes. Each pass sends only what has changed, so programs can write until the last.
//!
//! The [`Reader`] turns a tree into edits, and the [`Writer`] applies them, on this node or another one. Both work
//! relative to open directories, and neither follows a symbolic link.

mod changes;
mod edit;
mod reader;
mod resumption;
mod writer;

pub use changes::{Changes, Pass, Stamp, now};
pub use edit::Hasher;
pub(crate) use edit::{Edit, PIECE_MAX, Piece, Sink};
pub(crate) use reader::{PATH_COST, PATHS_MAX, Reader, last_change, size};
pub(crate) use resumption::{note, resume};
pub(crate) use writer::Writer;
