//! The upkeep of this node's images, and its answers to other nodes. `swarm-distribution` has the stores.

pub(crate) mod cluster;
mod copies;
mod copy_order;
mod garbage_collection;
pub(crate) mod login;
mod schedule;
mod scrub;
pub(crate) mod serve;
mod trust;
