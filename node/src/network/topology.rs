//! The state of a node's networks, computed from the node's replica of the cluster's state. The functions here are
//! pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use swarm_model::address::Holder;
use swarm_model::endpoint::EndpointMode;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::ingress::INGRESS;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::view::View;
use swarm_network::topology::{self, Endpoint, LocalTask, Network, Topology};

use super::frames_port::for_frames;
use super::{balancers, hostname, ipv6, ports};
use crate::proxy::{is_proxied, is_rootless};
use crate::standalone_options::StandaloneOptions;

/// The networks as node `own` needs them. `heard` is the set of other nodes that gossip can reach. Tasks on
/// unreachable nodes get no connections, even if there is no leader to declare those nodes down.
pub(super) fn of(view: &View, own: NodeId, heard: &BTreeSet<NodeId>) -> Topology {
    let mut topology = Topology { ipv6: ipv6::of(view), ..Topology::default() };
    for (id, spec) in view.networks() {
        let Some(subnet) = view.subnet(id) else { continue };
        // Containers join the ingress network only to publish ports, so they are isolated from each other in it.
        let is_isolated = spec.name.as_str() == INGRESS;
        let services = view.services.values().filter(|_service| !is_isolated);
        let services = services.filter_map(|it| service(view, id, it, own, heard));
        let network = Network {
            name: spec.name.to_string(),
            subnet,
            is_internal: spec.internal,
            is_isolated,
            services: services.collect(),
        };
        topology.networks.insert(id, network);
    }
    for task in view.tasks.values().filter(|task| task.holds_node() && !waits(view, task)) {
        let addresses: BTreeMap<_, _> = addresses(view, task).collect();
        match task.node {
            _ if addresses.is_empty() => {}
            // A task that runs without a container on a rootless node is reachable only through this node's proxy.
            // The proxy listens on the task's addresses, so the task counts as local.
            Some(node) if node == own || is_proxied(view, task) => {
                drop(topology.tasks.insert(task.id, local(view, task, addresses)))
            }
            Some(node) => topology.remote.extend(addresses.into_values().map(|it| (it, node))),
            None => {}
        }
    }
    let others = view.nodes.values().filter(|node| node.id != own && !is_rootless(node));
    let place = |addr: &str| addr.parse::<SocketAddr>().ok().map(for_frames);
    topology.peers = others.filter_map(|it| Some((it.id, place(&it.status.addr)?))).collect();
    topology.ports = ports::of(view, own, heard);
    balancers::add(&mut topology, view, &|task| takes_connections(task, own, heard));
    topology
}

/// Whether `task` has to wait for its fixed address (`--ip`), because an earlier task of the same standalone
/// container still holds that address.
fn waits(view: &View, task: &Task) -> bool {
    let age = |task: &Task| (task.slot.run(), task.meta.created_at, task.id);
    let is_earlier = |holder| match holder {
        Holder::Task(id) => {
            view.tasks.get(&id).is_some_and(|it| it.holds_node() && age(it) < age(task))
        }
        Holder::Last | Holder::Service(_) | Holder::Balancer(_) => false,
    };
    task.template.standalone().is_some()
        && addresses(view, task).any(|(network, it)| view.holders(network, it).any(is_earlier))
}

/// The addresses of a task, by network.
pub(crate) fn addresses<'a>(
    view: &'a View,
    task: &'a Task,
) -> impl Iterator<Item = (ObjectId, core::net::Ipv4Addr)> + 'a {
    let networks = task.template.runtime.program().networks.iter().map(|it| it.network);
    view.addresses_of(Holder::Task(task.id), networks)
}

fn local(
    view: &View,
    task: &Task,
    addresses: BTreeMap<ObjectId, core::net::Ipv4Addr>,
) -> LocalTask {
    let container = task.template.runtime.container();
    let dns = container.and_then(|container| container.dns.clone()).unwrap_or_default();
    // Only ingress ports are exposed to other nodes. A port that is published on this node alone may be bound to a
    // loopback address, and must stay unreachable from other nodes.
    let ports = task.ports().iter().filter(|port| port.is_ingress());
    let ports = ports.map(|port| (port.protocol, port.target)).collect();
    // Links are read from the service, not the task, so that removing a link affects the running container.
    let links =
        view.services.get(&task.service).map(|it| StandaloneOptions::of(&it.template).links);
    let links = links.into_iter().flatten();
    let links = links.map(|(alias, link)| (alias.to_lowercase(), link.name.to_lowercase()));
    let order = task.template.runtime.program().networks.iter().map(|it| it.network).collect();
    LocalTask { addresses, order, ports, resolvers: dns.servers, links: links.collect() }
}

/// Whether a task can take connections, as far as node `own` knows.
pub(crate) fn takes_connections(task: &Task, own: NodeId, heard: &BTreeSet<NodeId>) -> bool {
    task.takes_work() && task.node.is_some_and(|node| node == own || heard.contains(&node))
}

/// The topology of a service in `network`; `None` if the service does not use this network.
fn service(
    view: &View,
    network: ObjectId,
    service: &Service,
    own: NodeId,
    heard: &BTreeSet<NodeId>,
) -> Option<topology::Service> {
    let joined = &service.template.runtime.program().networks;
    let reference = joined.iter().find(|it| it.network == network)?;
    let address = view.addresses.get(&(network, Holder::Service(service.id)));
    let endpoint = service.spec.endpoint;
    let member = |task: &std::sync::Arc<Task>| {
        let address = *view.addresses.get(&(network, Holder::Task(task.id)))?;
        let is_ready = takes_connections(task, own, heard);
        task.status.runs().then(|| Endpoint {
            slot: task.slot.to_string(),
            address,
            is_ready,
            hostname: hostname::of(view, task),
        })
    };
    Some(topology::Service {
        name: service.spec.name.to_string(),
        address: address.copied().filter(|_address| endpoint.mode == EndpointMode::Vip),
        balance: endpoint.balance,
        aliases: reference.aliases.iter().map(ToString::to_string).collect(),
        tasks: view.tasks_of(service.id).filter_map(member).collect(),
        ports: service.template.ports.iter().map(|port| (port.protocol, port.target)).collect(),
    })
}
