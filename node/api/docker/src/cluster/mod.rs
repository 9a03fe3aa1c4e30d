//! `/swarm`: Docker's view of the cluster.
//!
//! A daemon is always a member of a cluster, so `init` does not create a cluster and `leave` does not end one. On
//! a cluster of one node, they have the effects that users of Docker expect, and `record` remembers which of them
//! came last. A cluster of several nodes refuses both.

pub(crate) mod handlers;
mod leave;
pub(crate) mod pool;
pub(crate) mod record;
mod settings;
