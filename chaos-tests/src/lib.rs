//! Tests of whole clusters, simulated and real, under faults: the checks that must hold, and benchmarks.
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
