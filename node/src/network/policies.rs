//! Turns policies into the guards of local tasks, and the groups of all tasks. Pure.
//!
//! Each rule has a group, which holds the tasks that the rule selects and the ports that it names. The entries of
//! a task therefore depend on no other task.

use std::collections::BTreeSet;

use swarm_model::address::Holder;
use swarm_model::id::ObjectId;
use swarm_model::namespace::Namespace;
use swarm_model::task::Task;
use swarm_model::traffic::{self, Peer, Requirement, Rule};
use swarm_model::view::View;
use swarm_network::guard::{Group, Membership, Peers, Permit, Ports};
use swarm_network::topology::Topology;

use super::meanings::Meanings;

/// Adds the entries of a task that `topology` has. Policies concern the tasks in the network of pods.
pub(super) fn add(topology: &mut Topology, view: &View, meanings: &Meanings, task: &Task) {
    let Some(namespace) = view.services.get(&task.service).map(|it| &it.spec.namespace) else {
        return;
    };
    let network = view.pod_network(namespace);
    let Some(address) = network.and_then(|it| view.addresses.get(&(it, Holder::Task(task.id))))
    else {
        return;
    };
    let (mut local, mut groups) = (topology.tasks.get_mut(&task.id), BTreeSet::new());
    for (id, home, policy) in
        meanings.policies_for(namespace).filter(|it| !view.separates(it.1, namespace))
    {
        let is_subject = home == namespace && selects(&policy.subjects, task);
        for (is_incoming, rules) in [(true, &policy.incoming), (false, &policy.outgoing)] {
            let Some(rules) = rules else { continue };
            let rules = (0..).zip(rules).map(|(at, rule)| (group(id, is_incoming, at), rule));
            if let Some(local) = local.as_mut().filter(|_| is_subject) {
                let guard = if is_incoming { &mut local.incoming } else { &mut local.outgoing };
                guard.get_or_insert_default().extend(rules.clone().flat_map(permits));
            }
            for (group, rule) in rules {
                if rule.peers.iter().flatten().any(|it| is_peer(it, meanings, namespace, task)) {
                    groups.insert(Membership::Address(group));
                }
                let ports = rule.ports.iter().flatten().filter(|_| is_subject || !is_incoming);
                groups.extend(ports.filter_map(|it| {
                    let traffic::Ports::Labelled(protocol, key) = it else { return None };
                    Some(Membership::Port(group, *protocol, task.label(key)?.parse().ok()?))
                }));
            }
        }
    }
    if !groups.is_empty() {
        topology.groups.insert(*address, groups);
    }
}

/// The ids of policies are random, so their groups differ.
fn group(policy: ObjectId, is_incoming: bool, rule: u128) -> Group {
    Group::from_raw(policy.raw() ^ (rule * 2 + u128::from(is_incoming)) << 64)
}

fn selects(selector: &[Requirement], task: &Task) -> bool {
    selector.iter().all(|it| it.allows(it.key.as_ref().and_then(|key| task.label(key))))
}

fn is_peer(peer: &Peer, meanings: &Meanings, namespace: &Namespace, task: &Task) -> bool {
    let Peer::Tasks { namespaces, tasks } = peer else { return false };
    let value = |it: &Requirement| match &it.key {
        Some(key) => Some(meanings.labels.get(namespace)?.get(key)?.as_str()),
        None => Some(namespace.as_str()),
    };
    namespaces.iter().all(|it| it.allows(value(it))) && selects(tasks, task)
}

fn permits((group, rule): (Group, &Rule)) -> Vec<Permit> {
    let peer = |it: &Peer| match it {
        Peer::Tasks { .. } => Peers::Group(group),
        Peer::Addresses(range) => Peers::Range(*range),
    };
    let port = |it: &traffic::Ports| match *it {
        traffic::Ports::Range(protocol, first, last) => Ports::Range(protocol, first, last),
        traffic::Ports::Labelled(..) => Ports::Group(group),
    };
    let peers = rule.peers.as_ref().map_or(vec![Peers::All], |all| all.iter().map(peer).collect());
    let ports = rule.ports.as_ref().map_or(vec![Ports::All], |all| all.iter().map(port).collect());
    peers
        .into_iter()
        .flat_map(|peers| ports.iter().map(move |&ports| Permit { peers, ports }))
        .collect()
}
