//! Tests that applying a change gives the same state as applying the whole new topology. A topology is the desired
//! state of a node's networks, and a change is the difference between two topologies.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};

use proptest::prelude::*;
use swarm_model::endpoint::Balance;
use swarm_model::id::{ClusterId, NodeId, ObjectId, TaskId};
use swarm_model::port::Protocol;

use super::rules::{Interfaces, inside, ipv6};
use crate::Change;
use crate::dns::Zone;
use crate::ipv6::{Ipv6, Prefix};
use crate::topology::{Endpoint, LocalTask, Network, PublishedPort, Service, Topology, numbered};

const NETWORK: ObjectId = ObjectId::from_raw(1);

fn prefix() -> Prefix {
    Prefix::of(ClusterId::from_raw(1))
}

/// Builds a topology from tasks. Each task is a tuple of its node, a bit mask of the services that it serves, and
/// its readiness. Node 0 is this node, and node 3 means that the task does not exist.
fn topology(tasks: &[(u8, u8, bool)]) -> Topology {
    let mut topology = Topology::default();
    let existing = || (1..).zip(tasks).filter(|(_, task)| task.0 < 3);
    let address = |number: u8| Ipv4Addr::new(10, 0, 0, number);
    for (number, &(node, ..)) in existing() {
        let addresses = BTreeMap::from([(NETWORK, address(number))]);
        let task =
            LocalTask { addresses, ports: vec![(Protocol::Tcp, 80)], ..LocalTask::default() };
        match node {
            0 => drop(topology.tasks.insert(TaskId::from_raw(number.into()), task)),
            _ => drop(topology.remote.insert(address(number), NodeId::from_raw(node.into()))),
        }
    }
    let mut services = Vec::new();
    for (at, balance) in (0_u8..).zip([Balance::Random, Balance::Near, Balance::Random]) {
        let own = existing().filter(|(_, task)| task.1 >> at & 1 == 1);
        let endpoint = |(number, task): (u8, &(u8, u8, bool))| Endpoint {
            slot: (number / 2).to_string(),
            address: address(number),
            is_ready: task.2,
            hostname: None,
        };
        let service = Service {
            records: Vec::new(),
            name: format!("s{at}"),
            address: (at < 2).then(|| address(100 + at)),
            aliases: vec!["all".to_owned()],
            balance,
            tasks: own.map(endpoint).collect(),
            ports: Vec::new(),
        };
        let targets = service.ready().map(|task| SocketAddrV4::new(task, 80)).collect();
        let (protocol, published) = (Protocol::Tcp, at.into());
        let port = PublishedPort {
            protocol,
            published,
            addresses: Vec::new(),
            is_reserved: true,
            balance,
            targets,
        };
        if !service.tasks.is_empty() {
            topology.forwards.entry(address(200 + at / 2)).or_default().push(port.clone());
        }
        topology.ports.push(port);
        services.push(service);
    }
    // Services and forwards come and go with their tasks, except for the first service.
    let mut services = numbered(services);
    services.retain(|_, it| it.name == "s0" || !it.tasks.is_empty());
    let (name, subnet) = ("shop".to_owned(), "10.0.0.0/24".parse().unwrap());
    let network = Network { name, subnet, is_internal: false, is_isolated: false, services };
    topology.networks.insert(NETWORK, network);
    topology.ipv6 = Some(Ipv6 { prefix: prefix(), networks: [NETWORK].into() });
    topology
}

proptest! {
    #[test]
    fn a_change_leads_to_the_rules_and_names_of_the_whole_topology(
        mut tasks in prop::collection::vec((0..4_u8, 0..8_u8, any::<bool>()), 6),
        (at, node, services, is_ready) in (0..6_usize, 0..4_u8, 0..8_u8, any::<bool>()),
        silent in prop::collection::btree_set(1..3_u128, 0..2),
        is_ipv6: bool,
    ) {
        let mut now = topology(&tasks);
        // A task stays on its node.
        let node = if node == 3 || tasks[at].0 == 3 { node } else { tasks[at].0 };
        tasks[at] = (node, services, is_ready);
        let next = topology(&tasks);
        let silent: BTreeSet<_> = silent.into_iter().map(NodeId::from_raw).collect();
        let rules = |of: &Topology| match is_ipv6 {
            true => ipv6(&of.avoiding(&silent), prefix(), Interfaces::default()),
            false => inside(&of.avoiding(&silent), Interfaces::default()),
        };
        let (mut table, mut zone) = (rules(&now), Zone::new(&now.avoiding(&silent)));
        let change = Change::between(&now, &next).unwrap();
        let [before, after] = change.apply(&mut now);
        prop_assert_eq!(&now, &next);
        table.follow(&rules(&before), &rules(&after));
        let expected = rules(&next);
        prop_assert_eq!(&table.maps, &expected.maps);
        prop_assert!(expected.chains.iter().all(|chain| table.chains.contains(chain)));
        zone.change([&before.avoiding(&silent), &after.avoiding(&silent)]);
        prop_assert_eq!(zone, Zone::new(&next.avoiding(&silent)));
    }
}

#[test]
fn other_networks_and_ports_need_the_whole_topology() {
    let old = topology(&[]);
    let edits: [fn(&mut Topology); 4] = [
        |it| it.ipv6 = None,
        |it| it.networks.values_mut().for_each(|network| network.is_internal = true),
        |it| it.ports[0].published = 99,
        |it| it.closed.own = [1].into(),
    ];
    for edit in edits {
        let mut new = old.clone();
        edit(&mut new);
        assert_eq!(Change::between(&old, &new), None);
    }
}
