//! The rules that make a network a LAN for its containers on this node.
//!
//! The rules see each frame as it arrives from a container. They pass on what a router cannot: multicast,
//! broadcast, and packets to or from a container that is itself a router. All other frames take the usual way.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use swarm_model::id::{ObjectId, TaskId};
use swarm_model::subnet::{Subnet, mask};

use super::{ICMP, Maps, bytes, chain, read};
use crate::device::task_device;
use crate::kernel::{Chain, Expression, Field, Firewall, Header, Hook, Value};
use crate::topology::Topology;

/// The maps from the addresses of all members, and from those of routers, to their interfaces.
const MEMBERS: &str = "members";
const ROUTERS: &str = "routers";
/// The set of pairs of an interface and an address of its container, and the set of the interfaces of routers.
const OWN: &str = "own";
const ROUTING: &str = "routing";
/// A router's MAC address, as the other members learn it, is these two bytes and its IPv4 address. A frame thus
/// names its next hop, and no table of MAC addresses is needed.
const HOP_PREFIX: [u8; 2] = [2, 0x53];
/// The values of [`Field::EtherType`].
const IPV4: [u8; 2] = [8, 0];
const ARP: [u8; 2] = [8, 6];

type Rule = Vec<Expression>;

/// All rules for `topology`; no chains if no LAN has two containers. `index` finds the interface of a task.
pub(in crate::plane) fn lan(
    topology: &Topology,
    index: impl Fn(TaskId) -> Option<u32>,
) -> Firewall {
    let mut maps = Maps::default();
    maps.add(MEMBERS, 4, Some(4));
    maps.add(ROUTERS, 4, Some(4));
    maps.add(OWN, 8, None);
    maps.add(ROUTING, 4, None);
    let foreign = foreign(topology, &mut maps);
    let (mut chains, mut entries) = (Vec::new(), BTreeMap::<TaskId, Vec<Rule>>::new());
    for (network, members) in members(topology, index) {
        let Some(subnet) = topology.networks.get(&network).map(|it| it.subnet) else { continue };
        let (name, flood) =
            (format!("lan-{}", subnet.first()), format!("flood-{}", subnet.first()));
        let mut copies = Vec::new();
        for Member { task, interface, address, is_router } in members {
            let value = interface.to_ne_bytes();
            maps.put(MEMBERS, bytes(address), Value::Data(value.to_vec()));
            maps.put(OWN, [value.to_vec(), bytes(address)].concat(), Value::None);
            if is_router {
                maps.put(ROUTERS, bytes(address), Value::Data(value.to_vec()));
                maps.put(ROUTING, value.to_vec(), Value::None);
            }
            entries.entry(task).or_default().push(vec![Expression::Jump(name.clone())]);
            copies.push(vec![
                read(Field::InputInterface, 0),
                Expression::IsNot { at: 0, value: value.to_vec() },
                Expression::Load { value, at: 0 },
                Expression::Duplicate { at: 0 },
            ]);
        }
        let mut rules = to_all(subnet, &flood);
        rules.push(answer_arp(subnet));
        rules.extend(to_router(subnet, &foreign));
        rules.extend(from_router(subnet, &foreign));
        chains.push(Chain { name, hook: None, rules });
        chains.push(Chain { name: flood, hook: None, rules: copies });
    }
    // Only the members of a LAN reach its chain.
    let entry =
        |(task, rules): (TaskId, Vec<Rule>)| chain(&task_device(task), Hook::Interface, rules);
    chains.extend(entries.into_iter().map(entry));
    Firewall { maps: maps.0, chains }
}

/// A container in a LAN.
struct Member {
    task: TaskId,
    interface: u32,
    address: Ipv4Addr,
    is_router: bool,
}

/// The attached containers of each LAN that has at least two.
fn members(
    topology: &Topology,
    index: impl Fn(TaskId) -> Option<u32>,
) -> BTreeMap<ObjectId, Vec<Member>> {
    let mut all = BTreeMap::<ObjectId, Vec<Member>>::new();
    for (task, local) in &topology.tasks {
        for (network, address) in local.addresses.iter().filter(|it| topology.lans.contains(it.0)) {
            let Some(interface) = index(*task) else { continue };
            let member =
                Member { task: *task, interface, address: *address, is_router: local.is_router };
            all.entry(*network).or_default().push(member);
        }
    }
    all.retain(|_, members| members.len() > 1);
    all
}

/// The part of a rule that matches if register 0 has a *foreign* address: one that is in none of the cluster's
/// networks, and is neither a loopback nor a link-local address.
fn foreign(topology: &Topology, maps: &mut Maps) -> Rule {
    let special = [
        Subnet::around(Ipv4Addr::LOCALHOST, 8),
        Subnet::around(swarm_model::container::NODE_ADDRESS, 16),
    ];
    let subnets: Vec<Subnet> =
        topology.networks.values().map(|it| it.subnet).chain(special).collect();
    let lengths: BTreeSet<u8> = subnets.iter().map(|it| it.prefix()).collect();
    let mut rule = Vec::new();
    // Each mask shortens the address in the register, so the longest prefix comes first.
    for length in lengths.into_iter().rev() {
        let set = format!("subnets-{length}");
        maps.add(&set, 4, None);
        for subnet in subnets.iter().filter(|it| it.prefix() == length) {
            maps.put(&set, bytes(subnet.first()), Value::None);
        }
        rule.extend([
            Expression::Mask { at: 0, mask: mask(length) },
            Expression::NotIn { set, at: 0 },
        ]);
    }
    rule
}

fn is(what: Field, value: &[u8]) -> Rule {
    vec![read(what, 0), Expression::Is { at: 0, value: value.to_vec() }]
}

fn is_in(what: Field, subnet: Subnet) -> Rule {
    vec![
        read(what, 0),
        Expression::Mask { at: 0, mask: mask(subnet.prefix()) },
        Expression::Is { at: 0, value: bytes(subnet.first()) },
    ]
}

fn is_foreign(what: Field, foreign: &[Expression]) -> Rule {
    [&[read(what, 0)][..], foreign].concat()
}

fn part(header: Header, offset: u32, length: u32) -> Field {
    Field::Bytes { header, offset, length }
}

/// Matches an IPv4 packet whose source is the sender's own address in `subnet`.
fn has_own_source(subnet: Subnet) -> Rule {
    let own = vec![
        read(Field::InputInterface, 0),
        read(Field::Source, 1),
        Expression::In { set: OWN.to_owned(), at: 0 },
    ];
    [is(Field::EtherType, &IPV4), is_in(Field::Source, subnet), own].concat()
}

/// Matches an IPv4 packet that a router has sent.
fn is_from_router() -> Rule {
    let sender =
        vec![read(Field::InputInterface, 0), Expression::In { set: ROUTING.to_owned(), at: 0 }];
    [is(Field::EtherType, &IPV4), sender].concat()
}

/// Sends the packet to the container at the address in the field `hop`, if `subnet` and `map` have that address.
fn deliver(hop: Field, subnet: Subnet, map: &str) -> Rule {
    let send = vec![
        read(hop, 0),
        Expression::FindInto { map: map.to_owned(), at: 0, to: 1 },
        Expression::Forward { at: 1, hop: Some(0) },
    ];
    [is_in(hop, subnet), send].concat()
}

/// Passes multicast and broadcast packets to the chain `flood`. The source address selects the LAN, because all
/// networks of a container share one interface.
fn to_all(subnet: Subnet, flood: &str) -> Vec<Rule> {
    let multicast = Subnet::around(Ipv4Addr::new(224, 0, 0, 0), 4);
    let rule = |to: Subnet| {
        let jump = vec![Expression::Jump(flood.to_owned())];
        [is_in(Field::Destination, to), has_own_source(subnet), jump].concat()
    };
    [multicast, Subnet::one(Ipv4Addr::BROADCAST), Subnet::one(subnet.last())].map(rule).into()
}

/// Turns another member's ARP request for a router into the reply, and sends that back. The offsets are those of
/// RFC 826: the operation at 6, the sender's two addresses at 8 and 14, and the target's at 18 and 24.
fn answer_arp(subnet: Subnet) -> Rule {
    const REQUEST: [u8; 8] = [0, 1, 8, 0, 6, 4, 0, 1];
    let (link, arp, [high, low]) = (Header::Link, Header::Network, HOP_PREFIX);
    let write = |header, offset, length, at| Expression::Write { header, offset, length, at };
    let target = part(arp, 24, 4);
    let reply = vec![
        read(Field::InputInterface, 0),
        read(target, 1),
        Expression::NotIn { set: OWN.to_owned(), at: 0 },
        Expression::FindInto { map: ROUTERS.to_owned(), at: 1, to: 2 },
        // The sender becomes the target.
        read(part(arp, 8, 10), 2),
        write(arp, 18, 10, 2),
        write(link, 0, 6, 2),
        // The router becomes the sender, and the operation becomes 2.
        Expression::Load { value: [0, 2, high, low], at: 2 },
        write(arp, 6, 4, 2),
        write(arp, 10, 4, 1),
        write(arp, 14, 4, 1),
        Expression::Load { value: [high, low, 0, 0], at: 2 },
        write(link, 6, 2, 2),
        write(link, 8, 4, 1),
        Expression::Forward { at: 0, hop: None },
    ];
    [is(Field::EtherType, &ARP), is(part(arp, 0, 8), &REQUEST), is_in(target, subnet), reply]
        .concat()
}

/// Passes a packet for a foreign address to the router that its frame names. Only another router may send such a
/// packet with a foreign source.
fn to_router(subnet: Subnet, foreign: &[Expression]) -> [Rule; 2] {
    let forwarded = [is_from_router(), is_foreign(Field::Source, foreign)].concat();
    [has_own_source(subnet), forwarded].map(|sender| {
        let names_hop = is(part(Header::Link, 0, 2), &HOP_PREFIX);
        let send = deliver(part(Header::Link, 2, 4), subnet, ROUTERS);
        [names_hop, sender, is_foreign(Field::Destination, foreign), send].concat()
    })
}

/// Passes a router's packets with a foreign source to a member. The router's own errors "fragmentation needed"
/// and "time exceeded" take the same way, because conntrack has not seen the connections that they belong to.
fn from_router(subnet: Subnet, foreign: &[Expression]) -> [Rule; 3] {
    let error = |type_and_code: [u8; 2]| {
        let kind = is(part(Header::Transport, 0, 2), &type_and_code);
        [is(Field::Protocol, &[ICMP]), kind, has_own_source(subnet)].concat()
    };
    [is_foreign(Field::Source, foreign), error([3, 4]), error([11, 0])]
        .map(|what| [is_from_router(), what, deliver(Field::Destination, subnet, MEMBERS)].concat())
}
