//! One term of leadership, as seen by the other parts of the leader's node.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use swarm_model::command::StatusReport;
use swarm_model::id::NodeId;
use swarm_model::meta::Term;
use swarm_raft::Readmission;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::departure_tracker::DepartureTracker;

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
    pub(crate) pulses: Mutex<Pulses>,
}

/// For each node: the time of the last message in its session, and its bytes per day if it is metered.
type Pulses = BTreeMap<NodeId, (Instant, Option<u64>)>;

impl Leadership {
    pub(crate) fn pulses(&self) -> MutexGuard<'_, Pulses> {
        self.pulses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a message in the session of `node`.
    pub(crate) fn hear(&self, node: NodeId, bytes_per_day: Option<u64>) {
        let mut pulses = self.pulses();
        let known = pulses.get(&node).and_then(|it| it.1);
        pulses.insert(node, (Instant::now(), bytes_per_day.or(known)));
    }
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
