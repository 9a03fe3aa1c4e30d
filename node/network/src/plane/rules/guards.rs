//! The rules for [guards](crate::guard).
//!
//! A map leads from a guarded address or port to the chain of its guard, and equal guards share a chain. The maps
//! are read in base chains of their own, where `accept` ends only that chain: a guard cannot open anything.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ring::digest::{SHA256, digest};

use super::{
    INVALID, Interfaces, KNOWN, LOCAL, Maps, any, bytes, chain, has, node_access, only, port, read,
    rule,
};
use crate::guard::{Group, Guard, Membership, Peers, Permit, Ports};
use crate::ipv6::Prefix;
use crate::kernel::{Chain, Expression, Field, Header, Hook, Value};
use crate::topology::Topology;

const INCOMING: &str = "guards-in";
const OUTGOING: &str = "guards-out";
const PUBLISHED: &str = "guards-ports";
const MEMBERS: &str = "group-members";
const MEMBER_PORTS: &str = "group-ports";

/// An end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Source,
    Destination,
}

impl End {
    /// Loads the address as maps have it. With a `prefix`, the rule ends for addresses outside of the cluster.
    fn load(self, prefix: Option<Prefix>, at: u32) -> Vec<Expression> {
        let (start, rest) = match self {
            Self::Source => (Field::SourcePrefix, Field::Source),
            Self::Destination => (Field::DestinationPrefix, Field::Destination),
        };
        prefix.into_iter().flat_map(|it| has(start, it)).chain([read(rest, at)]).collect()
    }

    /// Loads a key that begins with `group` and this end's address, in five registers.
    fn load_member(self, prefix: Option<Prefix>, group: Group) -> Vec<Expression> {
        let group = Expression::LoadIpv6 { value: group.raw().to_be_bytes(), at: 0 };
        [self.load(prefix, 4), vec![group]].concat()
    }
}

/// Fills the maps, and returns the chains. With a `prefix`, they are for IPv6.
pub(super) fn guards(
    topology: &Topology,
    interfaces: Interfaces,
    prefix: Option<Prefix>,
    maps: &mut Maps,
) -> Vec<Chain> {
    let (mut chains, mut shared) = (Vec::new(), BTreeMap::new());
    let mut target = |guard, peer| {
        let chain = shared.entry((guard, peer)).or_insert_with(|| of_guard(guard, peer, prefix));
        Value::Chain(chain.name.clone())
    };
    if !topology.guarded_ports.is_empty() {
        maps.add(PUBLISHED, 8, Some(0));
        for (protocol, number, guard) in &topology.guarded_ports {
            maps.put(PUBLISHED, port(*protocol, *number), target(guard, End::Source));
        }
        let mut published =
            rule(only(Field::InputInterface, interfaces.host), only(Field::AddressType, LOCAL));
        published.extend([read(Field::Protocol, 0), read(Field::Port, 1), go(PUBLISHED)]);
        chains.push(chain(PUBLISHED, Hook::PreroutingMark, vec![known(), published]));
    }
    if topology.has_guards {
        fill_groups(topology, maps);
        maps.add(INCOMING, 4, Some(0));
        maps.add(OUTGOING, 4, Some(0));
        for task in topology.tasks.values() {
            for (map, guard, peer) in [
                (INCOMING, &task.incoming, End::Source),
                (OUTGOING, &task.outgoing, End::Destination),
            ] {
                let Some(guard) = guard else { continue };
                task.addresses
                    .values()
                    .for_each(|it| maps.put(map, bytes(*it), target(guard, peer)));
            }
        }
        let is_self = vec![Expression::In { set: "selves".to_owned(), at: 4 }, Expression::Accept];
        let to_itself =
            [End::Source.load(prefix, 4), End::Destination.load(prefix, 5), is_self].concat();
        let access = topology.node_access.filter(|_| prefix.is_none());
        for (map, own) in [(INCOMING, End::Destination), (OUTGOING, End::Source)] {
            let mut rules = vec![known(), to_itself.clone()];
            rules.extend(access.into_iter().flat_map(|it| node_access::accept_own(it, interfaces)));
            rules.push([own.load(prefix, 0), vec![go(map)]].concat());
            chains.push(chain(map, Hook::Forward, rules));
        }
    }
    shared.into_values().chain(chains).collect()
}

fn known() -> Vec<Expression> {
    rule(any(Field::State, KNOWN), [Expression::Accept])
}

fn go(map: &str) -> Expression {
    Expression::Goto { map: map.to_owned(), at: 0 }
}

fn fill_groups(topology: &Topology, maps: &mut Maps) {
    maps.add(MEMBERS, 20, None);
    maps.add(MEMBER_PORTS, 28, None);
    for (address, memberships) in &topology.groups {
        let key = |group: Group, rest: &[u8]| {
            [&group.raw().to_be_bytes()[..], &address.octets(), rest].concat()
        };
        for membership in memberships {
            match *membership {
                Membership::Address(group) => maps.put(MEMBERS, key(group, &[]), Value::None),
                Membership::Port(group, protocol, number) => {
                    let [high, low] = number.to_be_bytes();
                    maps.put(
                        MEMBER_PORTS,
                        key(group, &[protocol, 0, 0, 0, high, low, 0, 0]),
                        Value::None,
                    );
                }
            }
        }
    }
}

/// The chain of a guard. Its name determines its rules, and no tenant can choose a guard with another one's name.
///
/// The chain drops instead of rejecting: the client then tries again, when this node may know its new labels.
fn of_guard(guard: &Guard, peer: End, prefix: Option<Prefix>) -> Chain {
    let hash = digest(&SHA256, format!("{peer:?} {guard:?}").as_bytes());
    let number = hash.as_ref().first_chunk().copied().map_or(0, u128::from_be_bytes);
    let mut rules = vec![rule(any(Field::State, INVALID), [Expression::Drop])];
    rules.extend(guard.iter().filter_map(|it| of_permit(it, peer, prefix)));
    rules.push(vec![Expression::Drop]);
    Chain { name: format!("guard-{number:032x}"), hook: None, rules }
}

/// `None` if the permit is for the other address family.
fn of_permit(permit: &Permit, peer: End, prefix: Option<Prefix>) -> Option<Vec<Expression>> {
    let is_in = |set: &str| Expression::In { set: set.to_owned(), at: 0 };
    let mut rule = match permit.peers {
        Peers::All => Vec::new(),
        Peers::Group(group) => [peer.load_member(prefix, group), vec![is_in(MEMBERS)]].concat(),
        Peers::Range(range) => match (range.first, range.last, prefix) {
            (IpAddr::V4(first), IpAddr::V4(last), None) => {
                [peer.load(None, 0), between(&first.octets(), &last.octets())].concat()
            }
            (IpAddr::V6(first), IpAddr::V6(last), Some(_)) => {
                let offset = if peer == End::Source { 8 } else { 24 };
                let whole = read(Field::Bytes { header: Header::Network, offset, length: 16 }, 0);
                [vec![whole], between(&first.octets(), &last.octets())].concat()
            }
            _ => return None,
        },
    };
    match permit.ports {
        Ports::All => {}
        Ports::Group(group) => {
            rule.extend(End::Destination.load_member(prefix, group));
            rule.extend([read(Field::Protocol, 5), read(Field::Port, 6), is_in(MEMBER_PORTS)]);
        }
        Ports::Range(protocol, first, last) => {
            rule.extend([
                read(Field::Protocol, 0),
                Expression::Is { at: 0, value: vec![protocol] },
            ]);
            rule.push(read(Field::Port, 0));
            rule.extend(between(&first.to_be_bytes(), &last.to_be_bytes()));
        }
    }
    rule.push(Expression::Accept);
    Some(rule)
}

fn between(first: &[u8], last: &[u8]) -> Vec<Expression> {
    vec![
        Expression::AtLeast { at: 0, value: first.into() },
        Expression::AtMost { at: 0, value: last.into() },
    ]
}
