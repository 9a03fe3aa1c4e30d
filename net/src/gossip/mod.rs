//! Gossip between nodes. It spreads which nodes are alive, the nodes' addresses, and the status that each node
//! publishes about itself.
//!
//! Gossip is a hint; the replicated state is authoritative. With gossip the leader notices a dead node in a second
//! or two, and task states reach all nodes without the leader. Only nodes that the transport admits take part.
//! docs/design/gossip.md explains the design.

mod codec;
mod config;
mod core;
mod driver;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz;
mod health;
mod identity;
mod members;
mod membership;
mod packet;
mod probe;
mod repair;
mod rings;
mod roster;
mod status;
#[cfg(test)]
mod tests;
mod timers;

pub use config::GossipConfig;
pub use driver::{Gossip, Statuses};
pub use members::{Liveness, MemberInfo, MemberView};
pub use status::{MAX_NODE_BYTES, StatusError, StatusKey, StatusView};
