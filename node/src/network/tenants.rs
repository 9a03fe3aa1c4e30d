//! The parts of a topology that concern tenants: their names, and their sandbox. Pure.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};

use swarm_model::id::{NodeId, ObjectId};
use swarm_model::namespace::Namespace;
use swarm_model::port::Port;
use swarm_model::subnet::Subnet;
use swarm_model::task::Task;
use swarm_model::view::View;
use swarm_network::topology::{LocalTask, Network, Sandbox, Service, Topology};
use swarm_runtime::standalone_options::StandaloneOptions;

use super::sandbox::{Facts, METADATA};
use super::scope::Scope;

/// The network of [guests](super::guests). Each node has its own.
pub(super) const GUESTS: ObjectId = ObjectId::from_raw(u128::from_be_bytes(*b"network: guests "));

pub(super) fn guest_subnet() -> Subnet {
    Subnet::around(Ipv4Addr::new(169, 254, 32, 0), 20)
}

/// Whether the cluster has a sandboxed tenant.
pub(super) fn has_sandbox(view: &View) -> bool {
    view.namespaces.iter().any(|it| it.is_sandboxed())
}

/// Whether a task belongs to a sandboxed tenant.
pub(super) fn is_sandboxed(view: &View, task: &Task) -> bool {
    view.services
        .get(&task.service)
        .map_or_else(|| has_sandbox(view), |it| view.is_sandboxed(&it.spec.namespace))
}

/// Moves all names of a tenant's service into the tenant's domain, like `web.shop.svc`. In a network of `default`,
/// a tenant could otherwise answer for any service or outside host.
pub(super) fn qualify(service: &mut Service, tenant: &Namespace) {
    for task in &mut service.tasks {
        task.hostname.get_or_insert_with(|| swarm_network::hostname(&service.name, &task.slot));
    }
    let hostnames = service.tasks.iter_mut().flat_map(|task| &mut task.hostname);
    for name in hostnames.chain(&mut service.aliases).chain([&mut service.name]) {
        *name = format!("{name}.{tenant}.svc");
    }
}

/// Adds the ports that the services and balancers of `scope` publish on all nodes, and those that `tasks` publish
/// on other nodes.
pub(super) fn expose<'a>(
    topology: &mut Topology,
    (view, scope, own): (&View, &Scope, NodeId),
    tasks: impl Iterator<Item = &'a Task>,
) {
    let mut add = |address, port: Port| {
        topology
            .exposed
            .entry(SocketAddrV4::new(address, port.published))
            .or_default()
            .insert(port.protocol);
    };
    let of_services =
        scope.services(view).flat_map(|it| it.spec.task_template.ports.iter().copied());
    let balancers = scope.balancers.iter().filter_map(|id| view.balancer(*id));
    let all = of_services.chain(balancers.flat_map(|it| it.published()));
    all.filter(Port::is_ingress).for_each(|port| add(Ipv4Addr::UNSPECIFIED, port));
    // A task does not start while another program has its port, unless the port is bound to an address.
    for task in
        tasks.filter(|it| it.status.runs() && it.node != Some(own) && !it.ports().is_empty())
    {
        let node = task.node.and_then(|id| view.nodes.get(&id));
        let Some(node) = node.and_then(|it| it.status.addr.parse::<SocketAddrV4>().ok()) else {
            continue;
        };
        let Ok(options) = StandaloneOptions::for_ports(&task.template) else { continue };
        for (port, declared) in task.ports().iter().zip(&task.template.ports) {
            if port.is_counted() && options.addresses(declared).iter().all(Ipv4Addr::is_unspecified)
            {
                add(*node.ip(), *port);
            }
        }
    }
}

/// Adds the addresses of the nodes, and the guests, to a whole topology.
pub(super) fn add_sandbox(topology: &mut Topology, view: &View, facts: &Facts) {
    if !has_sandbox(view) {
        return;
    }
    let advertised = view.nodes.values().filter_map(|it| it.status.addr.parse::<SocketAddr>().ok());
    let floating = view.floating().iter().flat_map(|it| it.addresses());
    let others = ipv4(
        advertised
            .map(|it| it.ip())
            .chain(floating)
            .chain(facts.nodes.iter().copied())
            .chain(METADATA),
    );
    topology.sandbox = Some(Sandbox { own: ipv4(facts.own.iter().copied()), others });
    if facts.guests.is_empty() {
        return;
    }
    let (name, subnet, services) = ("builds".to_owned(), guest_subnet(), Default::default());
    topology
        .networks
        .insert(GUESTS, Network { name, subnet, is_internal: false, is_isolated: true, services });
    for (address, task) in &facts.guests {
        let addresses = [(GUESTS, *address)].into();
        topology
            .tasks
            .insert(*task, LocalTask { addresses, is_sandboxed: true, ..LocalTask::default() });
    }
}

fn ipv4(addresses: impl Iterator<Item = IpAddr>) -> BTreeSet<Ipv4Addr> {
    let only = |address: IpAddr| match address.to_canonical() {
        IpAddr::V4(it) => Some(it),
        IpAddr::V6(_) => None,
    };
    addresses.filter_map(only).collect()
}
