//! The container images of one node: the image store, the unpacked layers, and the import and export of images.
//!
//! The crate knows nothing of the cluster and runs no programs except credential helpers. Calls block on the disk
//! unless they are `async`. docs/design/images.md describes the layout of the image store's directory and the
//! reasons for it.
//!
//! A service uses the calls in this order. [`Images::resolve`] pins a name to a digest, and [`Images::pull`]
//! brings that image to each node. [`Images::image`] returns the layer directories for starting a container.
//! [`Tasks`] protects those directories while the task exists, and [`Images::pin`] protects them while the service
//! may need them. [`Images::collect`] removes all other data.

#[cfg(test)]
#[macro_use]
extern crate swarm_testing;
#[cfg(test)]
use swarm_testing::main;

mod archive;
pub mod build;
mod capabilities;
mod collect;
mod config;
mod contents;
mod deltas;
mod digest;
mod error;
mod history;
mod images;
mod known_deltas;
mod known_volumes;
mod last_needed;
mod layer;
mod manage;
#[cfg(test)]
mod manage_tests;
mod manifest;
pub mod memory;
mod platform;
mod programs;
mod pull;
mod push;
mod receive;
mod reference;
mod registry;
mod scrub;
#[cfg(test)]
mod scrub_tests;
mod signatures;
mod store;
mod tasks;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod usage;

pub use archive::Loaded;
pub use collect::Freed;
pub use config::{Healthcheck, ImageConfig};
pub use digest::{Digest, Hasher, NoDigest};
pub use error::{Error, Lack};
pub use history::HistoryStep;
pub use images::{Images, Revisions, Root, Settings, Unpacked};
pub use manage::{Details, Removed, Summary};
pub use manifest::weight;
pub use platform::{Platform, machines_without};
pub use pull::{BlobSizes, Chunks, Held, Progress, Pull, Pulled, Resolved, Source, Upstream};
pub use push::{Push, Pushed, Report};
pub use reference::Reference;
pub use registry::{Credentials, Fence, Login, Mirrors, OnRetry, RegistrySettings};
pub use scrub::{Damage, Scrub, Scrubbed};
#[cfg(any(test, feature = "testing"))]
pub use signatures::FUZZ_TARGETS;
pub use signatures::{
    Distrust, SIGNATURES_BYTES_MAX, image_pattern, keys_for, signature_repository,
};
pub use store::Lease;
pub use tasks::{InUse, Tasks};
pub use usage::{ImageUsage, Usage};

/// Files in tar archives with their metadata, for other crates.
pub mod files {
    pub use crate::layer::{inflate, unpack_files as unpack, unpack_volume};
}

pub use deltas::{BASES_MAX, running_program};
pub use known_deltas::Delta;
