//! Tests of whole clusters under faults, both simulated and real. The crate also has the invariant checks and the
//! benchmarks.
//!
//! Nothing here is part of the product.

pub mod bench;
pub mod catalogue;
pub mod decoders;
pub mod history;
pub mod invariants;
pub mod load;
pub mod real;
pub mod register;
pub mod sim;
pub mod traffic;
pub mod workload;
