//! The problem of a node that has no quorum.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_alerts::Policy;
use swarm_control::node_names::NodeNames;
use swarm_model::alert::{AlertProblem, AlertRule};
use swarm_model::id::NodeId;
use swarm_model::view::View;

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
