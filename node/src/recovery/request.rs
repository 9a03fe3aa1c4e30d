//! A user's order to continue without a majority. The node carries out the order at its next start.

use std::collections::BTreeSet;

use swarm_model::id::NodeId;
use swarm_model::units::Timestamp;

/// The order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryRequest {
    /// Members that are removed permanently.
    pub lost: BTreeSet<NodeId>,
    /// When the order was given.
    pub at: Timestamp,
    /// Random bits that identify the new epoch. Each recovery begins a new epoch of the cluster.
    pub draw: u64,
}
