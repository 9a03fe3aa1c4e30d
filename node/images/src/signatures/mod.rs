//! The signatures of images: where they are found, how they are stored, and which ones a namespace accepts.
//!
//! No source of signatures is trusted, and no verdict is stored. See docs/design/signatures.md.

mod artifact;
#[cfg(any(test, feature = "testing"))]
mod fuzz;
mod lookup;
mod registry;
mod rules;
mod set;
mod store;
#[cfg(test)]
mod tests;
mod upload;

pub(crate) use artifact::signed_by_tag;
#[cfg(any(test, feature = "testing"))]
pub use fuzz::FUZZ_TARGETS;
pub use rules::{Distrust, image_pattern, keys_for, signature_repository};
pub use set::SIGNATURES_BYTES_MAX;
