//! Whether a manager may give up its role. Only managers have the CA's key and the keys of secrets, so these are
//! lost for good if the remaining managers never return with their state.

use swarm_model::id::NodeId;
use swarm_model::node::{Node, Reachability, Role};
use swarm_net::gossip::{Liveness, StatusKey};

use crate::core::Core;

/// Why `node` has to stay a manager although there are others. The state machine refuses the last manager.
pub(crate) fn obstacle(core: &Core, node: NodeId) -> Option<String> {
    let view = core.consensus.view();
    let is_manager = |it: &Node| it.spec.role == Role::Manager;
    let name = &view.nodes.get(&node).filter(|it| is_manager(it))?.description.hostname;
    let mut others = view.nodes.values().filter(|it| it.id != node && is_manager(it)).peekable();
    // A leader without a majority cannot record a failure, but its proposals may still take effect later.
    let members = core.gossip.members().borrow().clone();
    let is_away = |it: &Node| {
        it.status.reachability == Reachability::Down
            || members.get(&it.id).is_some_and(|it| it.liveness == Liveness::Down)
            || core.gossip.status(it.id).contains_key(&StatusKey::Quarantine)
    };
    (others.peek().is_some() && others.all(|it| is_away(it))).then(|| {
        format!(
            "all managers but {name} are down or in quarantine, so the cluster's keys could be lost: bring one \
             back, or promote another node first"
        )
    })
}
