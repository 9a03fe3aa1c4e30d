//! Chooses the node that a leader hands over to. This module only reads the leader's metrics, and transfers
//! nothing.

use std::collections::BTreeSet;

use openraft::{Instant as _, RaftMetrics};
use swarm_model::id::NodeId;

use crate::status::Status;
use crate::timing::Tuner;
use crate::types::Types;

/// The leader, and the members that have answered it in this term and within twice the duration of the leader's
/// lease. A distant member gets more time.
pub(crate) fn answering(metrics: &RaftMetrics<Types>, tuner: &Tuner) -> BTreeSet<NodeId> {
    let lease = tuner.timing().lease();
    let lately = |node: NodeId| 2 * lease + tuner.allowance(node);
    let answers = metrics.heartbeat.iter().flatten();
    let recent =
        answers.filter(|(id, at)| at.as_ref().is_some_and(|at| at.elapsed() <= lately(id.0)));
    recent.map(|(id, _)| id.0).chain([metrics.id.0]).collect()
}

/// The best successor: the voter with the newest log among the other voters that answer and satisfy `fit`.
pub(crate) fn successor(
    metrics: &RaftMetrics<Types>,
    tuner: &Tuner,
    fit: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let status = Status::read(metrics);
    // Choose only a voter that answers: a leader that has named a successor accepts no more writes, even if the
    // successor is dead.
    let mut able = answering(metrics, tuner);
    able.retain(|node| *node != metrics.id.0 && status.voters.contains(node) && fit(*node));
    able.into_iter().min_by_key(|node| status.lag.get(node).copied().unwrap_or(u64::MAX))
}
