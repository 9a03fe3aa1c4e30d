//! The networks that have IPv6, computed from the view. Pure.

use std::collections::BTreeSet;

use swarm_model::id::ObjectId;
use swarm_model::ingress::INGRESS;
use swarm_model::network::NetworkSpec;
use swarm_model::object::Declaration as _;
use swarm_model::port::Protocol;
use swarm_model::view::View;
use swarm_network::ipv6::{Ipv6, Ipv6Subnet, Prefix};

/// Whether a network has IPv6. The network for published ports never has IPv6, because its containers cannot reach
/// each other.
fn has_ipv6(spec: &NetworkSpec) -> bool {
    spec.ipv6 && spec.name.as_str() != INGRESS
}

fn prefix(view: &View) -> Option<Prefix> {
    view.cluster.as_ref().map(|cluster| Prefix::of(cluster.id))
}

/// The networks with IPv6; `None` if there are none.
pub fn of(view: &View) -> Option<Ipv6> {
    let networks: BTreeSet<_> =
        view.networks().filter(|(_, spec)| has_ipv6(spec)).map(|(id, _)| id).collect();
    if networks.is_empty() {
        return None;
    }
    Some(Ipv6 { prefix: prefix(view)?, networks })
}

/// Whether an object is a network with IPv6.
pub fn is_on(view: &View, id: ObjectId) -> bool {
    view.cluster.is_some()
        && view.objects.get(&id).and_then(|it| NetworkSpec::of(&it.spec)).is_some_and(has_ipv6)
}

/// The order in which a task's networks are chosen as the target of its published ports. Networks with IPv6 come
/// first. UDP then goes by id, like the source of the task's default route, from which a server replies. Among
/// equals, the task's first network wins.
pub fn port_rank(view: &View, network: ObjectId, protocol: Protocol) -> (bool, Option<ObjectId>) {
    (!is_on(view, network), (protocol == Protocol::Udp).then_some(network))
}

/// The IPv6 subnet of an object; `None` unless it is a network with IPv6.
pub fn subnet(view: &View, id: ObjectId) -> Option<Ipv6Subnet> {
    NetworkSpec::of(&view.objects.get(&id)?.spec).filter(|spec| has_ipv6(spec))?;
    Some(prefix(view)?.subnet(view.subnet(id)?))
}
