//! The rules of the containers' network: who may reach whom.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::balance::balance;
use super::{
    INVALID, Interfaces, KNOWN, Maps, REDIRECTED, TCP, any, bytes, chain, except, only, port, read,
    rule,
};
use crate::kernel::{Chain, Expression, Firewall, Hook, Reply, Space, Value};
use crate::topology::{LocalTask, Topology};

/// All rules for `topology`.
pub(in crate::plane) fn inside(topology: &Topology, interfaces: Interfaces) -> Firewall {
    let mut maps = Maps::default();
    // In this order: the addresses of all tasks; pairs of equal addresses, for tasks that connect to themselves;
    // tasks that may connect to the outside; ports to which clients outside may connect through other nodes.
    maps.add("tasks", 4, None);
    maps.add("selves", 8, None);
    maps.add("outward", 4, None);
    maps.add("inward", 12, None);
    for (address, task) in local(topology) {
        maps.put("tasks", bytes(address), Value::None);
        maps.put("selves", [bytes(address), bytes(address)].concat(), Value::None);
        let of = |id| topology.networks.get(id);
        if task.addresses.keys().filter_map(of).any(|network| !network.is_internal) {
            maps.put("outward", bytes(address), Value::None);
        }
        for (protocol, number) in &task.ports {
            maps.put("inward", [bytes(address), port(*protocol, *number)].concat(), Value::None);
        }
    }
    for address in topology.remote.keys() {
        maps.put("tasks", bytes(*address), Value::None);
    }
    let mut chains = balance(topology, interfaces, &mut maps);
    // The answer of a task to itself must come back through here.
    let to_itself = vec![
        read(Space::Source, 0),
        read(Space::Destination, 1),
        Expression::In { set: "selves".to_owned(), at: 0 },
        Expression::Masquerade,
    ];
    let to_host = rule(only(Space::To, interfaces.host), [Expression::Masquerade]);
    chains.push(chain("leaving", Hook::Leaving, vec![to_itself, to_host]));
    chains.push(passing(topology, interfaces, &mut maps));
    chains.extend(returning(interfaces));
    chains.push(entering(interfaces));
    Firewall { maps: maps.0, chains }
}

/// Every address of a container on this node.
fn local(topology: &Topology) -> impl Iterator<Item = (Ipv4Addr, &LocalTask)> {
    let tasks = topology.tasks.values();
    tasks.flat_map(|task| task.addresses.values().map(move |address| (*address, task)))
}

/// Decides which containers may reach each other. Connections to a task that is gone are refused at once, also
/// existing ones.
fn passing(topology: &Topology, interfaces: Interfaces, maps: &mut Maps) -> Chain {
    let (mut dead, mut allowed) = (Vec::new(), Vec::new());
    let networks = topology.networks.values();
    let lengths: BTreeSet<u8> = networks.clone().map(|it| it.subnet.prefix()).collect();
    for length in lengths {
        let of_length = networks.clone().filter(|network| network.subnet.prefix() == length);
        let (one, two) = (format!("subnets-{length}"), format!("neighbours-{length}"));
        maps.add(&one, 4, None);
        maps.add(&two, 8, None);
        for network in of_length {
            let first = bytes(network.subnet.first());
            maps.put(&one, first.clone(), Value::None);
            if !network.is_isolated {
                maps.put(&two, [first.clone(), first].concat(), Value::None);
            }
        }
        let mask = swarm_model::subnet::mask(length);
        let missing = |protocol: Option<u8>, reply| {
            let mut rule = vec![
                read(Space::Destination, 0),
                Expression::NotIn { set: "tasks".to_owned(), at: 0 },
                Expression::Mask { at: 0, mask },
                Expression::In { set: one.clone(), at: 0 },
            ];
            if let Some(protocol) = protocol {
                rule.extend([
                    read(Space::Protocol, 0),
                    Expression::Is { at: 0, value: vec![protocol] },
                ]);
            }
            rule.push(Expression::Refuse(reply));
            rule
        };
        dead.extend([missing(Some(TCP), Reply::Reset), missing(None, Reply::Unreachable)]);
        dead.push(astray(interfaces, mask, &one));
        allowed.push(vec![
            read(Space::Source, 0),
            Expression::Mask { at: 0, mask },
            read(Space::Destination, 1),
            Expression::Mask { at: 1, mask },
            Expression::In { set: two, at: 0 },
            Expression::Accept,
        ]);
    }
    let known = rule(any(Space::State, KNOWN), [Expression::Accept]);
    // From the outside, through this node: a published port has led to a task.
    let [from, is_host] = only(Space::From, interfaces.host);
    let inward = rule(any(Space::Status, REDIRECTED), [from, is_host, Expression::Accept]);
    // Other nodes have their own way to the outside.
    let [to, is_host] = only(Space::To, interfaces.host);
    let outward = rule(
        except(Space::From, interfaces.overlay),
        [
            to,
            is_host,
            read(Space::Source, 0),
            Expression::In { set: "outward".to_owned(), at: 0 },
            Expression::Accept,
        ],
    );
    let first =
        dead.into_iter().chain(untranslated(interfaces)).chain([known]).chain(entered(interfaces));
    let rest = vec![Expression::Refuse(Reply::Prohibited)];
    let rules = first.chain(allowed).chain([inward, outward, rest]);
    chain("passing", Hook::Passing, rules.collect())
}

/// Without the route of its network, a packet to another node would leave through the host, and not be encrypted.
fn astray(interfaces: Interfaces, mask: Ipv4Addr, subnets: &str) -> Vec<Expression> {
    let to_network = [
        read(Space::Destination, 0),
        Expression::Mask { at: 0, mask },
        Expression::In { set: subnets.to_owned(), at: 0 },
        Expression::Refuse(Reply::Unreachable),
    ];
    rule(only(Space::To, interfaces.host), to_network)
}

/// Drops packets that would keep addresses which their receiver does not know: those that belong to no connection,
/// and answers whose way back to another node is gone.
fn untranslated(interfaces: Interfaces) -> [Vec<Expression>; 2] {
    let [mark, has_mark] = except(Space::ConnectionMark, 0);
    [
        rule(any(Space::State, INVALID), [Expression::Drop]),
        rule(only(Space::To, interfaces.host), [mark, has_mark, Expression::Drop]),
    ]
}

/// What comes from the outside through another node may only reach published ports.
fn entered(interfaces: Interfaces) -> [Vec<Expression>; 2] {
    let published = rule(
        only(Space::From, interfaces.ingress),
        [
            read(Space::Destination, 0),
            read(Space::Protocol, 1),
            read(Space::Port, 2),
            Expression::In { set: "inward".to_owned(), at: 0 },
            Expression::Accept,
        ],
    );
    let others =
        rule(only(Space::From, interfaces.ingress), [Expression::Refuse(Reply::Prohibited)]);
    [published, others]
}

/// Lets answers return through the node at which a connection entered.
///
/// The connections of each node are apart: a client may use the same port for two nodes, and a node must not take
/// over the connections of another one. Nothing that enters there is an answer.
fn returning(interfaces: Interfaces) -> [Chain; 3] {
    let entered = || only(Space::From, interfaces.ingress);
    let apart = rule(entered(), [read(Space::Neighbour, 0), Expression::Zone { at: 0 }]);
    let is_answer = Expression::Is { at: 0, value: vec![1] };
    let forged = rule(entered(), [read(Space::Direction, 0), is_answer, Expression::Drop]);
    let remember =
        rule(entered(), [read(Space::Neighbour, 0), Expression::MarkConnection { at: 0 }]);
    let [mark, has_mark] = except(Space::ConnectionMark, 0);
    let answer = [mark, has_mark, Expression::Mark { at: 0 }];
    let back = rule(except(Space::From, interfaces.ingress), answer.clone());
    [
        chain("zones", Hook::Untracked, vec![apart]),
        chain("marking", Hook::Marking, vec![forged, remember, back]),
        chain("own-marking", Hook::OwnMarking, vec![answer.to_vec()]),
    ]
}

/// Who may reach this network's own addresses: containers ask for names there. What comes from the host is for a
/// published port without tasks. The refusal keeps the kernel from remembering the connection, so that the next
/// packet can reach a new task.
fn entering(interfaces: Interfaces) -> Chain {
    let known = rule(any(Space::State, KNOWN), [Expression::Accept]);
    let refuse = |interface| {
        let is_tcp = Expression::Is { at: 0, value: vec![TCP] };
        let reset = [read(Space::Protocol, 0), is_tcp, Expression::Refuse(Reply::Reset)];
        let rest = [Expression::Refuse(Reply::Unreachable)];
        [rule(only(Space::From, interface), reset), rule(only(Space::From, interface), rest)]
    };
    let others = [interfaces.host, interfaces.overlay, interfaces.ingress].map(refuse);
    let rules = [known].into_iter().chain(others.into_iter().flatten());
    chain("entering", Hook::Entering, rules.collect())
}
