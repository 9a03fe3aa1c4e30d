//! What the crate `swarm-federation` gets of a node. Nothing here knows sites or fleets.

mod host;
mod images;
pub mod mesh;
mod tasks;
pub mod topics;

pub use self::host::{Host, SEALED_BYTES_MAX, is_conflict};
pub use self::topics::{Callers, Listener};
