//! The difference between two topologies when services or tasks change. A topology is everything that the data
//! plane of a node needs to know. The time to apply a change depends on the changed services, not on the size of
//! the cluster. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};

use serde::{Deserialize, Serialize};
use swarm_model::id::{NodeId, ObjectId, TaskId};
use swarm_model::port::Protocol;

use crate::guard::Membership;
use crate::topology::{
    LocalTask, Network, PublishedPort, Sandbox, Service, ServiceKey, Services, Topology,
};

/// The changed entries of a map. The value `None` removes the entry.
type Entries<K, V> = Vec<(K, Option<V>)>;

/// The difference to the next topology.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Change {
    services: BTreeMap<ObjectId, Entries<ServiceKey, Service>>,
    /// Each of these replaces the port with the same protocol and number.
    ports: Vec<PublishedPort>,
    forwards: Entries<Ipv4Addr, Vec<PublishedPort>>,
    tasks: Entries<TaskId, LocalTask>,
    remote: Entries<Ipv4Addr, NodeId>,
    exposed: Entries<SocketAddrV4, BTreeSet<Protocol>>,
    groups: Entries<Ipv4Addr, BTreeSet<Membership>>,
}

fn differing<K: Ord + Copy, V: Clone + PartialEq>(
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
) -> Entries<K, V> {
    let removed = old.keys().filter(|key| !new.contains_key(key)).map(|key| (*key, None));
    let set = new.iter().filter(|(key, value)| old.get(key) != Some(value));
    removed.chain(set.map(|(key, value)| (*key, Some(value.clone())))).collect()
}

fn replace<K: Ord + Copy, V: Clone>(map: &mut BTreeMap<K, V>, entries: &[(K, Option<V>)]) {
    for (key, value) in entries {
        map.remove(key);
        map.extend(value.clone().map(|value| (*key, value)));
    }
}

fn picked<K: Ord + Copy, V: Clone>(
    map: &BTreeMap<K, V>,
    entries: &[(K, Option<V>)],
) -> BTreeMap<K, V> {
    entries.iter().filter_map(|(key, _)| Some((*key, map.get(key)?.clone()))).collect()
}

fn position(ports: &[PublishedPort], port: &PublishedPort) -> Option<usize> {
    ports.iter().position(|it| (it.protocol, it.published) == (port.protocol, port.published))
}

/// A copy of `network` with these services.
fn with(network: &Network, services: Services) -> Network {
    let Network { ref name, subnet, is_internal, is_isolated, services: _ } = *network;
    Network { name: name.clone(), subnet, is_internal, is_isolated, services }
}

impl Change {
    /// The change from `old` to `new`; `None` if the two topologies differ in their networks, peers, host ports or
    /// IPv6 settings. Both may be the same part of two larger topologies.
    pub fn between(old: &Topology, new: &Topology) -> Option<Self> {
        let Topology {
            networks,
            tasks,
            remote,
            peers,
            ports,
            forwards,
            closed,
            ipv6,
            lans,
            tenants,
            sandbox,
            exposed,
            has_guards,
            groups,
            guarded_ports,
            node_access,
            floating,
            floating_ports,
            metered,
        } = new;
        let on_host =
            |it: &PublishedPort| (it.protocol, it.published, it.is_reserved, it.addresses.clone());
        let is_alike = (peers, closed, ipv6, lans)
            == (&old.peers, &old.closed, &old.ipv6, &old.lans)
            && (tenants, sandbox) == (&old.tenants, &old.sandbox)
            && (has_guards, guarded_ports, node_access)
                == (&old.has_guards, &old.guarded_ports, &old.node_access)
            && (floating, floating_ports, metered)
                == (&old.floating, &old.floating_ports, &old.metered)
            && networks.keys().eq(old.networks.keys())
            && ports.iter().map(on_host).eq(old.ports.iter().map(on_host));
        let of_network = |(old, (id, new)): (&Network, (&ObjectId, &Network))| {
            let is_same = with(old, Services::new()) == with(new, Services::new());
            is_same.then(|| (*id, differing(&old.services, &new.services)))
        };
        let both = is_alike.then(|| old.networks.values().zip(networks))?;
        let mut services: BTreeMap<_, _> = both.map(of_network).collect::<Option<_>>()?;
        services.retain(|_, changed| !changed.is_empty());
        let ports = old.ports.iter().zip(ports).filter(|(old, new)| old != new);
        Some(Self {
            services,
            ports: ports.map(|(_, new)| new.clone()).collect(),
            forwards: differing(&old.forwards, forwards),
            tasks: differing(&old.tasks, tasks),
            remote: differing(&old.remote, remote),
            exposed: differing(&old.exposed, exposed),
            groups: differing(&old.groups, groups),
        })
    }

    /// Whether a task comes, goes or changes on any node.
    pub(crate) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty() || !self.remote.is_empty()
    }

    /// Applies the change. Returns two partial topologies, one from before the change and one from after it. Each
    /// partial topology has all networks, but only the services, ports and tasks that this change affects.
    pub fn apply(&self, topology: &mut Topology) -> [Topology; 2] {
        let mut before = self.part(topology);
        for (id, network) in &mut topology.networks {
            replace(&mut network.services, self.services.get(id).map_or(&[], Vec::as_slice));
        }
        for port in &self.ports {
            if let Some(at) = position(&topology.ports, port) {
                topology.ports[at].clone_from(port);
            }
        }
        replace(&mut topology.forwards, &self.forwards);
        replace(&mut topology.tasks, &self.tasks);
        replace(&mut topology.exposed, &self.exposed);
        replace(&mut topology.groups, &self.groups);
        let mut after = self.part(topology);
        // Balancing depends on the node of every task of a service, so both partial topologies also need the nodes
        // of unchanged tasks.
        let changed = self.remote.iter().map(|(address, _)| *address);
        let addresses: BTreeSet<_> =
            changed.chain(targets(&before)).chain(targets(&after)).collect();
        let nodes = |all: &BTreeMap<Ipv4Addr, NodeId>| {
            addresses.iter().filter_map(|address| Some((*address, *all.get(address)?))).collect()
        };
        before.remote = nodes(&topology.remote);
        replace(&mut topology.remote, &self.remote);
        after.remote = nodes(&topology.remote);
        [before, after]
    }

    fn part(&self, of: &Topology) -> Topology {
        let network = |(id, network): (&ObjectId, &Network)| {
            let changed = self.services.get(id).map_or(&[][..], Vec::as_slice);
            (*id, with(network, picked(&network.services, changed)))
        };
        let ports = self.ports.iter().filter_map(|port| position(&of.ports, port));
        Topology {
            networks: of.networks.iter().map(network).collect(),
            tasks: picked(&of.tasks, &self.tasks),
            ports: ports.map(|at| of.ports[at].clone()).collect(),
            forwards: picked(&of.forwards, &self.forwards),
            ipv6: of.ipv6.clone(),
            sandbox: of.sandbox.as_ref().map(|_| Sandbox::default()),
            exposed: picked(&of.exposed, &self.exposed),
            has_guards: of.has_guards,
            groups: picked(&of.groups, &self.groups),
            ..Topology::default()
        }
    }
}

/// The task addresses that services and ports forward to.
fn targets(of: &Topology) -> impl Iterator<Item = Ipv4Addr> {
    let services = of.networks.values().flat_map(|network| network.services.values());
    let ports = of.ports.iter().chain(of.forwards.values().flatten());
    let of_ports = ports.flat_map(|port| &port.targets).map(|target| *target.ip());
    services.flat_map(|service| &service.tasks).map(|task| task.address).chain(of_ports)
}
