//! The problem of a node that has no quorum.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_alerts::Policy;
use swarm_control::node_names::NodeNames;
use swarm_model::alert::{AlertProblem, AlertRule};
use swarm_model::id::NodeId;
use swarm_model::view::View;

use crate::backend::Backend;

/// A leader that has been silent for this long is not being replaced by an election.
pub const SILENCE: Duration = Duration::from_secs(3);

/// The problem of the node `own`, which has no quorum; `None` if the rule is off.
pub fn problem(
    view: &View,
    own: NodeId,
    voters: &BTreeSet<NodeId>,
    heard: &BTreeSet<NodeId>,
) -> Option<AlertProblem> {
    let names = NodeNames::of(view);
    let name = |id: &NodeId| names.get(*id).to_string();
    let silent: Vec<_> = voters.difference(heard).filter(|id| **id != own).map(name).collect();
    let is_on = Policy(&view.alerts).rule(AlertRule::NoQuorum, None).enabled;
    is_on.then(|| swarm_alerts::no_quorum(&name(&own), voters.len(), &silent))
}

/// For how long `node` has lacked a quorum that it once had.
pub fn lost_for(node: &dyn Backend) -> Option<Duration> {
    node.consensus().leader_silent.filter(|it| *it > node.timing().stretch(SILENCE))
}

/// The problem of `node` once it has lacked a quorum for the rule's delay, unless it is silenced. The table
/// of alerts cannot store it.
pub fn lasting(node: &dyn Backend, view: &View) -> Option<AlertProblem> {
    let policy = Policy(&view.alerts);
    lost_for(node).filter(|it| *it >= policy.rule(AlertRule::NoQuorum, None).delay)?;
    problem(view, node.node_id(), &node.consensus().voters, &node.heard())
        .filter(|it| policy.silenced_until(it, node.now()).is_none())
}
