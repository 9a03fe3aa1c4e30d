//! Load balancing with nftables. A front end is a virtual address or a port that clients connect to. A first map
//! sends each front end to a chain, and that chain chooses a task from a second map. Front ends of the same kind
//! share a chain if they choose randomly among the same number of tasks, or if they all choose by the client's
//! address.

use std::collections::BTreeSet;
use std::net::SocketAddrV4;

use swarm_model::endpoint::Balance;

use super::{Interfaces, Maps, bytes, except, lacks, node_access, only, port, read, rule};
use crate::ipv6::Prefix;
use crate::kernel::{Chain, Expression, Field, Hook, Value};
use crate::topology::Topology;

/// The number of hash buckets for [`Balance::Client`].
const BUCKETS: u32 = 1024;

/// The kind of front end: a virtual address, a published port, or a port of a virtual address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    Address,
    Port,
    Forward,
}

/// How a chain picks the index of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Choice {
    Random(u32),
    ByClient,
}

impl Origin {
    /// The names of the two maps: the map to chains, and the map to tasks.
    fn maps(self) -> [&'static str; 2] {
        match self {
            Self::Address => ["services", "endpoints"],
            Self::Port => ["ports", "targets"],
            Self::Forward => ["forwards", "backends"],
        }
    }

    /// The fields that make up the map keys for this kind of front end.
    fn key(self) -> Vec<Expression> {
        match self {
            Self::Address => vec![read(Field::Destination, 0)],
            Self::Port => vec![read(Field::Protocol, 0), read(Field::Port, 1)],
            Self::Forward => {
                vec![read(Field::Destination, 0), read(Field::Protocol, 1), read(Field::Port, 2)]
            }
        }
    }

    fn chain(self, choice: Choice) -> String {
        let endpoints = self.maps()[1];
        match choice {
            Choice::Random(size) => format!("{endpoints}-{size}"),
            Choice::ByClient => format!("{endpoints}-by-client"),
        }
    }

    /// The chain that makes this choice.
    fn choose(self, choice: Choice, prefix: Option<Prefix>) -> Chain {
        let mut rule = self.key();
        let at = u32::try_from(rule.len()).unwrap_or_default();
        match choice {
            Choice::Random(below) => rule.push(Expression::Random { below, at }),
            // Hash the whole IPv6 address, because outside clients may have the same last four bytes.
            Choice::ByClient if self == Self::Port && prefix.is_some() => {
                let (from, below) = (at + 1, BUCKETS);
                rule.extend([read(Field::SourcePrefix, from), read(Field::Source, from + 3)]);
                rule.push(Expression::Hash { from, length: 16, below, at });
            }
            Choice::ByClient => {
                let (from, below) = (at + 1, BUCKETS);
                rule.push(read(Field::Source, from));
                rule.push(Expression::Hash { from, length: 4, below, at });
            }
        }
        let map = self.maps()[1].to_owned();
        match prefix {
            None => rule.push(Expression::Find { map, at: 0 }),
            Some(prefix) => rule.extend([
                Expression::FindInto { map, at: 0, to: 3 },
                Expression::LoadPrefix { value: prefix.octets(), at: 0 },
            ]),
        }
        rule.push(Expression::Dnat { at: 0, has_port: self != Self::Address });
        Chain { name: self.chain(choice), hook: None, rules: vec![rule] }
    }

    /// Encodes the address of a task, and its port if needed, as a value of the map to tasks.
    fn value(self, task: SocketAddrV4) -> Vec<u8> {
        let [high, low] = task.port().to_be_bytes();
        match self {
            Self::Address => bytes(*task.ip()),
            Self::Port | Self::Forward => [bytes(*task.ip()), vec![high, low, 0, 0]].concat(),
        }
    }
}

/// Fills the maps, and returns the chains. With a `prefix`, the chains forward to the IPv6 addresses of tasks.
pub(super) fn balance(
    topology: &Topology,
    interfaces: Interfaces,
    prefix: Option<Prefix>,
    maps: &mut Maps,
) -> Vec<Chain> {
    maps.add("services", 4, Some(0));
    maps.add("endpoints", 8, Some(4));
    maps.add("ports", 8, Some(0));
    maps.add("targets", 12, Some(8));
    maps.add("forwards", 12, Some(0));
    maps.add("backends", 16, Some(8));
    let mut choices = BTreeSet::new();
    let mut lead = |origin: Origin, key: Vec<u8>, how: Balance, tasks: Vec<SocketAddrV4>| {
        let is_remote = |task: &SocketAddrV4| topology.remote.contains_key(task.ip());
        let (choice, tasks) = choose(how, tasks, is_remote);
        if tasks.is_empty() {
            return;
        }
        let [chains, endpoints] = origin.maps();
        for (number, task) in (0_u32..).zip(tasks) {
            let key = [&key[..], &number.to_ne_bytes()].concat();
            maps.put(endpoints, key, Value::Data(origin.value(task)));
        }
        maps.put(chains, key, Value::Chain(origin.chain(choice)));
        choices.insert((origin, choice));
    };
    for service in topology.networks.values().flat_map(|network| network.services.values()) {
        if let Some(address) = service.address {
            let tasks = service.ready().map(|task| SocketAddrV4::new(task, 0)).collect();
            lead(Origin::Address, bytes(address), service.balance, tasks);
        }
    }
    for it in &topology.ports {
        let key = port(it.protocol, it.published);
        lead(Origin::Port, key, it.balance, it.targets.clone());
    }
    for (address, ports) in &topology.forwards {
        for it in ports {
            let key = [bytes(*address), port(it.protocol, it.published)].concat();
            lead(Origin::Forward, key, it.balance, it.targets.clone());
        }
    }
    let chains = choices.into_iter().map(|(origin, choice)| origin.choose(choice, prefix));
    chains.chain([arriving(topology, interfaces, prefix)]).collect()
}

/// Finds the front end of a new connection.
fn arriving(topology: &Topology, interfaces: Interfaces, prefix: Option<Prefix>) -> Chain {
    let go = |origin: Origin, start: &[Expression]| {
        let map = origin.maps()[0].to_owned();
        [start, &origin.key(), &[Expression::Goto { map, at: 0 }]].concat()
    };
    let outward = |prefix| rule(lacks(Field::DestinationPrefix, prefix), [Expression::Accept]);
    let mut rules = Vec::from_iter(prefix.map(outward));
    if let Some(access) = topology.node_access {
        let direct = node_access::enters(interfaces.host, access.subnet);
        rules.extend([
            node_access::to_dns(interfaces),
            go(Origin::Address, &direct),
            go(Origin::Forward, &direct),
        ]);
        rules.push([direct, vec![Expression::Accept]].concat());
    }
    rules.extend([
        go(Origin::Port, &only(Field::InputInterface, interfaces.host)),
        go(Origin::Address, &except(Field::InputInterface, interfaces.host)),
        go(Origin::Forward, &except(Field::InputInterface, interfaces.host)),
    ]);
    super::chain("arriving", Hook::PreroutingNat, rules)
}

/// How the chain picks an index, and the task for each index.
fn choose(
    how: Balance,
    mut tasks: Vec<SocketAddrV4>,
    is_remote: impl Fn(&SocketAddrV4) -> bool,
) -> (Choice, Vec<SocketAddrV4>) {
    match how {
        Balance::Client => {
            let buckets = (0..BUCKETS).filter_map(|bucket| highest(bucket, &tasks));
            return (Choice::ByClient, buckets.collect());
        }
        Balance::Near if tasks.iter().any(|task| !is_remote(task)) => {
            tasks.retain(|task| !is_remote(task));
        }
        Balance::Near | Balance::Random => {}
    }
    (Choice::Random(u32::try_from(tasks.len()).unwrap_or(u32::MAX)), tasks)
}

/// The task with the highest weight for a bucket (rendezvous hashing). If a task starts or ends, only that task's
/// buckets change. All nodes get the same result.
fn highest(bucket: u32, tasks: &[SocketAddrV4]) -> Option<SocketAddrV4> {
    let weight = |task: &&SocketAddrV4| {
        let seed = u64::from(bucket) << 32 | u64::from(u32::from(*task.ip()));
        // The finalizer of SplitMix64 (Steele et al., 2014).
        let mixed = (seed ^ seed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ mixed >> 31, **task)
    };
    tasks.iter().max_by_key(weight).copied()
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn task(last: u8) -> SocketAddrV4 {
        SocketAddrV4::new(Ipv4Addr::new(10, 0, 0, last), 80)
    }

    #[test]
    fn clients_keep_their_task_when_another_one_starts_or_ends() {
        let buckets = |tasks: Vec<SocketAddrV4>| choose(Balance::Client, tasks, |_| false).1;
        let ten = buckets((1..=10).map(task).collect());
        let nine = buckets((1..=9).map(task).collect());
        for last in 1..=10 {
            let count = ten.iter().filter(|it| **it == task(last)).count();
            assert!((60..=145).contains(&count), "task {last} has {count} of {BUCKETS} buckets");
        }
        let moved = ten.iter().zip(&nine).filter(|(one, other)| one != other);
        assert!(
            moved.clone().all(|(one, _)| *one == task(10)),
            "only the ended task's buckets move"
        );
        assert!(buckets(Vec::new()).is_empty());
    }

    #[test]
    fn near_tasks_are_preferred_if_there_are_any() {
        let near = |remote: &[u8]| {
            let is_remote = |task: &SocketAddrV4| remote.contains(&task.ip().octets()[3]);
            choose(Balance::Near, vec![task(1), task(2), task(3)], is_remote)
        };
        assert_eq!(near(&[1, 3]), (Choice::Random(1), vec![task(2)]));
        assert_eq!(near(&[1, 2, 3]).0, Choice::Random(3));
    }
}
