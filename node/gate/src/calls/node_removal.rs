//! Chooses the command that removes a node. The guard decides whether the node may go.

use swarm_model::command::Op;
use swarm_model::id::NodeId;
use swarm_model::node::Reachability;
use swarm_model::view::View;
use swarm_state::readers::{all_read, audience};

/// The command with which this node, `own`, removes the node `id`. The command keeps the records of the node's
/// data, unless a member runs a version that cannot read it.
pub fn command(view: &View, own: NodeId, id: NodeId, force: bool) -> Op {
    let has_data = view.volume_data.values().any(|data| data.nodes.contains_key(&id));
    let is_down =
        view.nodes.get(&id).is_some_and(|it| it.status.reachability == Reachability::Down);
    let is_allowed = force || is_down && view.volumes_on(id).next().is_none();
    let abandon = Op::AbandonNode { id };
    if has_data && is_allowed && all_read(&audience(view, &abandon), own, &abandon) {
        abandon
    } else {
        Op::RemoveNode { id, force }
    }
}

/// Whether the records of the data on the node `id` outlast its removal.
pub(crate) fn keeps_records(view: &View, own: NodeId, id: NodeId) -> bool {
    matches!(command(view, own, id, true), Op::AbandonNode { .. })
}
