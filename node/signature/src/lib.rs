//! Keys and signatures in the formats of cosign. The crate uses no I/O and no clock, and does not know which keys
//! are trusted. Signed content is parsed only after its signature has been verified.

pub mod bundle;
mod error;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
pub mod image;
mod key;
pub mod program;
#[cfg(test)]
mod tests;

pub use bundle::SIZE_MAX;
pub use error::Error;
pub use key::{PrivateKey, PublicKey};
