//! The long tests of encryption at rest and of signatures, with cosign and swtpm.

mod conversions;
mod images;
mod unlocking;
