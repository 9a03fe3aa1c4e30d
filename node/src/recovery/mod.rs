//! Recovery of a node and its cluster after the loss of a replica, of committed history, or of the majority.

pub(crate) mod divergence;
pub mod epoch;
pub(crate) mod incarnation;
pub(crate) mod isolation;
pub mod loss;
pub(crate) mod part;
pub(crate) mod peer_incarnations;
pub mod quarantine;
pub(crate) mod readmission;
pub mod recover;
pub mod request;
pub(crate) mod running_node;
mod stale_incarnation;
pub mod start_count;
pub(crate) mod stray_vote;
