//! The folder of a node's images: blobs, unpacked layers, names.

mod blobs;
mod index;
mod layers;
mod lease;
mod locks;
mod names;

pub(crate) use blobs::{BlobWriter, Blobs};
pub(crate) use layers::{Layer, Layers};
pub use lease::Lease;
pub(crate) use lease::Leases;
pub(crate) use names::{ByUser, Known, Names, Way};
