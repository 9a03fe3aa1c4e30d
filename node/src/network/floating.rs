//! The floating addresses as this node's data plane needs them. Pure.

use swarm_model::id::NodeId;
use swarm_model::node::Availability;
use swarm_model::view::View;
use swarm_network::floating::Floating;

pub(super) fn of(view: &View, own: NodeId) -> Option<Floating> {
    let node = view.nodes.get(&own).filter(|_| !view.floating().is_empty())?;
    let obstacle = (node.spec.availability == Availability::Drain).then_some("it is drained");
    Some(Floating {
        node: own,
        addresses: view.floating().iter().flat_map(|it| it.addresses()).collect(),
        obstacle: obstacle
            .or(node.is_metered().then_some("its link is metered"))
            .map(str::to_owned),
    })
}
