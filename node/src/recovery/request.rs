//! A user's order to continue without a majority, which the next start carries out.

use std::collections::BTreeSet;

use swarm_model::id::NodeId;
use swarm_model::units::Timestamp;

/// The order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryRequest {
    /// Members that are removed permanently.
    pub lost: BTreeSet<NodeId>,
    /// When it was given.
    pub at: Timestamp,
    /// Random bits for the new epoch.
    pub draw: u64,
}
