//! `/swarm`: Docker's view of the cluster.
//!
//! A daemon is always a member of a cluster, so `init` does not create a cluster and `leave` does not end one. On
//! a cluster of one node, the two requests have the effects that users of Docker expect, and the module `record`
//! stores which request came last. A cluster of several nodes refuses both requests.

pub(crate) mod handlers;
mod leave;
pub(crate) mod pool;
pub(crate) mod record;
mod settings;
