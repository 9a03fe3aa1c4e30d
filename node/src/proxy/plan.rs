//! Computes from the replica which sockets the proxy opens on a node without root. This module uses no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};

use swarm_control::rootless;
use swarm_model::address::Holder;
use swarm_model::id::{NodeId, ObjectId, ServiceId, TaskId};
use swarm_model::ingress::INGRESS;
use swarm_model::ordering::OrderBy as _;
use swarm_model::port::Protocol;
use swarm_model::service::Service;
use swarm_model::subnet::Subnet;
use swarm_model::task::Task;
use swarm_model::view::View;
use swarm_network::loopback;

use super::endpoints::Endpoints;
use super::route::{Route, Target};
use crate::network::{Scope, addresses, published_ports, takes_connections, templates_in_use};

/// What the proxy of a node without root has to provide.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Plan {
    /// The loopback addresses of the services in the networks of this node's tasks.
    pub(super) services: BTreeMap<SocketAddrV4, Route>,
    /// The published TCP ports.
    pub(super) published: BTreeMap<u16, Route>,
    /// The endpoints of each local task that is attached to a network. An endpoint is the loopback address at
    /// which the task reaches a port of a service.
    pub(super) tasks: BTreeMap<TaskId, Endpoints>,
    /// The names in all networks.
    pub(super) names: BTreeMap<ObjectId, Names>,
}

/// The plan of node `own`. `heard` are the other nodes that gossip can reach.
pub(super) fn of(view: &View, own: NodeId, heard: &BTreeSet<NodeId>) -> Plan {
    let mut plan =
        Plan { published: published(view, &Scope::all(view), own, heard), ..Plan::default() };
    let names = names(view, own);
    for task in view.tasks_on(own).filter(|task| task.holds_node()) {
        for (network, _address) in addresses(view, task) {
            let endpoints = plan.tasks.entry(task.id).or_default();
            for ((name, port), (at, services)) in names.get(&network).into_iter().flatten() {
                // If the name exists in several of the task's networks, the first network wins.
                endpoints.0.entry((name.clone(), *port)).or_insert(*at);
                let route = || route(view, (network, *port), services, own, heard);
                plan.services.entry(*at).or_insert_with(route);
            }
        }
    }
    Plan { names, ..plan }
}

/// For each name and port in a network: its loopback address, and the services behind it. Several services can
/// share an alias.
type Names = BTreeMap<(String, u16), (SocketAddrV4, Vec<ServiceId>)>;

/// The service names in every network. All networks are included, so that an address does not depend on the tasks
/// that run on this node.
fn names(view: &View, own: NodeId) -> BTreeMap<ObjectId, Names> {
    let mut services: Vec<&Service> = view.services.values().map(|it| &**it).collect();
    // The addresses are derived from hashes. Sort by age, so that the older service keeps its address if two
    // hashes collide.
    services.order_by_key(|service| (service.meta.created_at, service.id));
    let (mut all, mut taken) = (BTreeMap::<ObjectId, Names>::new(), BTreeSet::new());
    for service in services {
        for (network, name, port) in names_of(view, service) {
            let free = || {
                let at = loopback::endpoint_addresses(own, network, &name, port)
                    .find(|at| taken.insert(*at));
                (at.expect("there are fewer endpoints than addresses"), Vec::new())
            };
            let entry = all.entry(network).or_default().entry((name.clone(), port));
            entry.or_insert_with(free).1.push(service.id);
        }
    }
    all
}

/// The names of a service, each with a network and a port.
pub(super) fn names_of(view: &View, service: &Service) -> BTreeSet<(ObjectId, String, u16)> {
    let mut all = BTreeSet::new();
    for template in templates_in_use(service, view.tasks_of(service.id)) {
        let ports = rootless::ports(service, template);
        // Tasks in the ingress network do not reach each other.
        let networks = template.runtime.program().networks.iter().filter(|it| it.name != INGRESS);
        for joined in networks.filter(|it| !view.is_borrowed(&service.spec.namespace, it.network)) {
            for name in joined.aliases.iter().chain([&service.spec.name]) {
                all.extend(
                    ports
                        .iter()
                        .map(|port| (joined.network, name.as_str().to_ascii_lowercase(), *port)),
                );
            }
        }
    }
    all
}

/// The route to a port of `services` in a network. If the replica shows no ready task, all running tasks are
/// tried. One of them may be ready anyway, because the replica does not learn of changes in readiness while there
/// is no leader.
pub(super) fn route(
    view: &View,
    (network, port): (ObjectId, u16),
    services: &[ServiceId],
    own: NodeId,
    heard: &BTreeSet<NodeId>,
) -> Route {
    let serves = |task: &&Task| {
        task.status.runs()
            && view.addresses.contains_key(&(network, Holder::Task(task.id)))
            && rootless::task_ports(view, task).contains(&port)
    };
    let tasks = services.iter().flat_map(|id| view.tasks_of(*id));
    let mut tasks: Vec<&Task> = tasks.map(|task| &**task).filter(serves).collect();
    if tasks.iter().any(|task| takes_connections(task, own, heard)) {
        tasks.retain(|task| takes_connections(task, own, heard));
    }
    let target =
        |task: &Task| Some(Target { task: task.id, node: task.node?, port, only_if_ready: true });
    Route {
        balance: services
            .first()
            .and_then(|id| view.services.get(id))
            .map(|it| it.spec.endpoint.balance)
            .unwrap_or_default(),
        targets: tasks.into_iter().filter_map(target).collect(),
        // An endpoint can only be reached by programs on this machine.
        inside: vec![Subnet::around(Ipv4Addr::LOCALHOST, 8)],
    }
}

/// The same published ports as on a node with root, restricted to TCP.
pub(super) fn published(
    view: &View,
    scope: &Scope,
    own: NodeId,
    heard: &BTreeSet<NodeId>,
) -> BTreeMap<u16, Route> {
    let running = scope.tasks(view).into_iter().filter(|task| task.status.runs());
    let mut holders: BTreeMap<Ipv4Addr, &Task> = BTreeMap::new();
    for task in running {
        holders.extend(addresses(view, task).map(|(_, address)| (address, &**task)));
    }
    let mut routes = BTreeMap::new();
    for port in published_ports(view, scope, own, heard) {
        let target = |at: &SocketAddrV4| {
            let task = holders.get(at.ip())?;
            // A port in host mode is forwarded to a single task, even if that task is not ready.
            let only_if_ready =
                task.ports().iter().any(|it| it.is_ingress() && it.published == port.published);
            Some(Target { task: task.id, node: task.node?, port: at.port(), only_if_ready })
        };
        let targets: Vec<Target> = port.targets.iter().filter_map(target).collect();
        // A port is not reserved if the node chose its number. Open such a port only once it has a target. The
        // reason is that the agent checks that the port is free before it starts the task, and an open port would
        // fail that check.
        let is_due = port.is_reserved || !targets.is_empty();
        if port.protocol == Protocol::Tcp && port.has_all_ipv4_addresses() && is_due {
            routes.insert(
                port.published,
                Route { balance: port.balance, targets, inside: Vec::new() },
            );
        }
    }
    routes
}
