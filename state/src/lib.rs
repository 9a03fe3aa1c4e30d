//! The replicated state: the deterministic state machine, its event feed, and the tables on disk.
//!
//! Synchronous throughout. swarm-raft decides what is applied, and when.

pub mod codec;
pub mod feed;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
pub mod latency;
pub mod machine;
pub mod mistake;
pub mod readers;
pub mod store;
