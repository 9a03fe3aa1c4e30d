//! The difference between two topologies when tasks start or end. A topology is everything that the data plane of
//! a node needs to know. The time to apply a change depends on the changed services, not on the size of the
//! cluster. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};
use swarm_model::id::{NodeId, ObjectId, TaskId};

use crate::topology::{LocalTask, Network, PublishedPort, Service, Topology};

/// The difference to the next topology. A changed entry of a topology's list is identified by its position. A
/// changed entry of a map is identified by its key, and the value `None` removes the entry.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Change {
    services: BTreeMap<ObjectId, Vec<(usize, Service)>>,
    ports: Vec<(usize, PublishedPort)>,
    forwards: Vec<(usize, (Ipv4Addr, PublishedPort))>,
    tasks: Vec<(TaskId, Option<LocalTask>)>,
    remote: Vec<(Ipv4Addr, Option<NodeId>)>,
}

/// The entries of `new` that differ from `old`; `None` if the lists have different lengths.
fn replaced<T: Clone + PartialEq>(old: &[T], new: &[T]) -> Option<Vec<(usize, T)>> {
    let differing = new.iter().enumerate().filter(|(at, new)| old.get(*at) != Some(new));
    (old.len() == new.len()).then(|| differing.map(|(at, new)| (at, new.clone())).collect())
}

fn differing<K: Ord + Copy, V: Clone + PartialEq>(
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
) -> Vec<(K, Option<V>)> {
    let removed = old.keys().filter(|key| !new.contains_key(key)).map(|key| (*key, None));
    let set = new.iter().filter(|(key, value)| old.get(key) != Some(value));
    removed.chain(set.map(|(key, value)| (*key, Some(value.clone())))).collect()
}

fn replace<T>(list: &mut [T], entries: Vec<(usize, T)>) {
    for (at, new) in entries {
        if let Some(old) = list.get_mut(at) {
            *old = new;
        }
    }
}

fn picked<T: Clone>(list: &[T], entries: &[(usize, T)]) -> Vec<T> {
    entries.iter().filter_map(|(at, _)| list.get(*at).cloned()).collect()
}

/// A copy of `network` with these services.
fn with(network: &Network, services: Vec<Service>) -> Network {
    let Network { ref name, subnet, is_internal, is_isolated, services: _ } = *network;
    Network { name: name.clone(), subnet, is_internal, is_isolated, services }
}

impl Change {
    /// The change from `old` to `new`; `None` if the two topologies differ in their networks, peers, host ports or
    /// IPv6 settings, or in the number of services or forwards.
    pub fn between(old: &Topology, new: &Topology) -> Option<Self> {
        let Topology { networks, tasks, remote, peers, ports, forwards, closed, ipv6, lans } = new;
        let on_host =
            |it: &PublishedPort| (it.protocol, it.published, it.is_reserved, it.addresses.clone());
        let is_alike = (peers, closed, ipv6, lans)
            == (&old.peers, &old.closed, &old.ipv6, &old.lans)
            && networks.keys().eq(old.networks.keys())
            && ports.iter().map(on_host).eq(old.ports.iter().map(on_host));
        let of_network = |(old, (id, new)): (&Network, (&ObjectId, &Network))| {
            let is_same = with(old, Vec::new()) == with(new, Vec::new());
            Some((*id, replaced(&old.services, &new.services).filter(|_| is_same)?))
        };
        let both = is_alike.then(|| old.networks.values().zip(networks))?;
        Some(Self {
            services: both.map(of_network).collect::<Option<_>>()?,
            ports: replaced(&old.ports, ports)?,
            forwards: replaced(&old.forwards, forwards)?,
            tasks: differing(&old.tasks, tasks),
            remote: differing(&old.remote, remote),
        })
    }

    /// The positions of the changed services in a network.
    pub(crate) fn positions(&self, network: ObjectId) -> impl Iterator<Item = usize> {
        self.services.get(&network).into_iter().flatten().map(|(at, _)| *at)
    }

    /// Applies the change. Returns two partial topologies, one from before the change and one from after it. Each
    /// partial topology has all networks, but only the services, ports and tasks that this change affects.
    pub(crate) fn apply(&self, topology: &mut Topology) -> [Topology; 2] {
        let mut before = self.part(topology);
        for (id, network) in &mut topology.networks {
            replace(&mut network.services, self.services.get(id).cloned().unwrap_or_default());
        }
        replace(&mut topology.ports, self.ports.clone());
        replace(&mut topology.forwards, self.forwards.clone());
        for (id, task) in &self.tasks {
            topology.tasks.remove(id);
            topology.tasks.extend(task.clone().map(|task| (*id, task)));
        }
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
        for (address, node) in &self.remote {
            topology.remote.remove(address);
            topology.remote.extend(node.map(|node| (*address, node)));
        }
        after.remote = nodes(&topology.remote);
        [before, after]
    }

    fn part(&self, of: &Topology) -> Topology {
        let network = |(id, network): (&ObjectId, &Network)| {
            let changed = self.services.get(id).map_or(&[][..], Vec::as_slice);
            (*id, with(network, picked(&network.services, changed)))
        };
        let task = |(id, _): &(TaskId, _)| Some((*id, of.tasks.get(id)?.clone()));
        Topology {
            networks: of.networks.iter().map(network).collect(),
            tasks: self.tasks.iter().filter_map(task).collect(),
            ports: picked(&of.ports, &self.ports),
            forwards: picked(&of.forwards, &self.forwards),
            ipv6: of.ipv6.clone(),
            ..Topology::default()
        }
    }
}

/// The task addresses that services and ports forward to.
fn targets(of: &Topology) -> impl Iterator<Item = Ipv4Addr> {
    let services = of.networks.values().flat_map(|network| &network.services);
    let ports = of.ports.iter().chain(of.forwards.iter().map(|(_, port)| port));
    let of_ports = ports.flat_map(|port| &port.targets).map(|target| *target.ip());
    services.flat_map(|service| &service.tasks).map(|task| task.address).chain(of_ports)
}
