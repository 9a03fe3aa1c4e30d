//! One term of leadership, as seen by the other parts of the leader's node.

use swarm_model::command::StatusReport;
use swarm_model::id::NodeId;
use swarm_model::meta::Term;
use swarm_raft::Readmission;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::membership::departure_tracker::DepartureTracker;

/// One term of leadership.
#[derive(Debug)]
pub struct Leadership {
    /// The term.
    pub term: Term,
    /// The channel for agents' reports.
    pub reports: mpsc::Sender<(NodeId, Vec<StatusReport>)>,
    /// Requests from nodes that lost their replica.
    pub(crate) readmissions: mpsc::Sender<ReadmissionRequest>,
    /// Cancelled at the end of the term.
    pub ended: CancellationToken,
    /// Nodes that are leaving.
    pub(crate) departures: DepartureTracker,
}

/// A request from a node that has lost its replica. The node asks to be removed from the consensus group, so that
/// it can start again as a learner. All requests go through the single loop that changes the group.
#[derive(Debug)]
pub(crate) struct ReadmissionRequest {
    /// The node.
    pub(crate) node: NodeId,
    /// The channel for the response, which proves that the node was removed from the group.
    pub(crate) answer: oneshot::Sender<Result<Readmission, swarm_raft::Error>>,
}
