//! Consensus between the nodes: openraft on the tables of swarm-state and the mesh of swarm-net.
//!
//! [`Consensus`] is the whole interface; this crate exposes no openraft types. The state machine defines what a
//! command does, and [`membership`] computes who should vote. See docs/design/raft.md.

#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
pub mod membership;

mod batches;
mod burst;
mod change_feed;
mod consensus;
mod contact;
mod error;
mod gate;
mod group;
mod journal;
mod leader_probe;
mod leader_transfer;
mod lease;
mod log_store;
mod log_summary;
mod machine;
mod maintenance;
mod metered;
mod network;
mod options;
mod pacemaker;
pub mod pacing;
mod payload;
mod propose;
mod read_rounds;
mod readmission;
mod replica;
mod roles;
mod service;
mod snapshot;
mod snapshot_policy;
mod status;
mod table_access;
mod table_check;
mod tail;
mod timing;
mod trust;
mod types;
mod voters;
mod wire;
mod witness;
mod write_rounds;

pub use change_feed::{NEWS_KEPT, News};
pub use consensus::Consensus;
pub use error::Error;
pub use gate::Gate;
pub use journal::Journal;
pub use log_summary::{Divergence, Outline, OutlineAnswer, Relation};
pub use options::{DEFAULT_MAX_LEARNERS, DEFAULT_SNAPSHOT_INTERVAL, Options, Tables};
pub use propose::{Applied, PROPOSE_DEADLINE};
pub use readmission::Readmission;
pub use replica::{LEAP, OnCommand, Replica, beyond, found};
pub use status::{Part, Status};
pub use tail::Sources;
pub use voters::Voters;
