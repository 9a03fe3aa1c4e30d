//! The long tests of encryption at rest and of signatures, with cosign and swtpm.

mod conversions;
mod images;
mod unlocking;

use std::path::PathBuf;

/// The directory whose `bin` has cosign. These tests run only if it is set.
pub(crate) fn tools() -> Option<PathBuf> {
    std::env::var_os("SWARM_TRUST").map(PathBuf::from)
}
