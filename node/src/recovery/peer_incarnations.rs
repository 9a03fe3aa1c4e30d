//! The incarnations of other members that have contacted this node.
//!
//! This knowledge is kept only in memory. The replicated state has the incarnations that agents have reported to
//! the leader.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use swarm_model::id::{Incarnation, NodeId};
use tokio::time::Instant;

/// A node that has lost its replica asks for readmission to the consensus group. This is how long such a request
/// stays valid. The node repeats its request at shorter intervals.
const LATELY: Duration = Duration::from_secs(15);

/// The incarnations of the members.
#[derive(Debug, Default)]
pub(crate) struct PeerIncarnations {
    /// The newest incarnation that each member has reported to this node.
    newest: Mutex<BTreeMap<NodeId, Incarnation>>,
    /// For each member, the last incarnation that asked for readmission, and when it asked.
    returning: Mutex<BTreeMap<NodeId, (Incarnation, Instant)>>,
}

impl PeerIncarnations {
    /// The newest incarnation of `node`.
    pub(super) fn newest(&self, node: NodeId) -> Option<Incarnation> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner).get(&node).copied()
    }

    /// Records the incarnation that `node` reports, unless a newer incarnation is already known.
    pub(super) fn note(&self, node: NodeId, incarnation: Incarnation) {
        let mut newest = self.newest.lock().unwrap_or_else(PoisonError::into_inner);
        let newest = newest.entry(node).or_insert(incarnation);
        if incarnation.boot() > newest.boot() {
            *newest = incarnation;
        }
    }

    /// The incarnation of `node` that has lost its replica and recently asked for readmission.
    pub(super) fn returning(&self, node: NodeId) -> Option<Incarnation> {
        let returning = self.returning.lock().unwrap_or_else(PoisonError::into_inner);
        let (incarnation, asked) = returning.get(&node)?;
        (asked.elapsed() < LATELY).then_some(*incarnation)
    }

    /// Records that `node` has asked for readmission.
    pub(super) fn note_returning(&self, node: NodeId, incarnation: Incarnation) {
        let mut returning = self.returning.lock().unwrap_or_else(PoisonError::into_inner);
        returning.insert(node, (incarnation, Instant::now()));
    }
}
