//! The state of [`Overlay`].

use std::collections::BTreeSet;

use swarm_model::id::NodeId;
use tokio::sync::watch;

use crate::core::part;
use crate::network::relay::Relay;
use crate::network::sandbox::Sandbox;
use crate::worker::Worker;

part! {
    /// The part of a node that configures the data plane.
    Overlay: Worker {
        /// Carries the traffic of containers through the mesh where the direct path does not work.
        relay: Relay,
        /// The addresses that sandboxed tenants must not reach, and their containers that are not tasks.
        sandbox: Sandbox,
        /// The nodes that do not answer the data plane.
        silent: watch::Sender<BTreeSet<NodeId>>,
    }
}
