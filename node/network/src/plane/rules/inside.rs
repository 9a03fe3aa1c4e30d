//! The firewall rules of the containers' network namespace: who may reach whom.
//!
//! A client outside the cluster may connect to one node, the *entry node*, and be forwarded to a task on another
//! node. Such packets arrive on the `ingress` interface.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use swarm_model::container::{GATEWAY_ADDRESS, NODE_ADDRESS};

use super::balance::balance;
use super::guards::guards;
use super::{
    ICMP, INVALID, Interfaces, KNOWN, Maps, REDIRECTED, TCP, any, bytes, chain, except, http_proxy,
    node_access, only, port, read, rule, sandbox,
};
use crate::kernel::{Chain, Expression, Field, Firewall, Header, Hook, Reply, Value};
use crate::topology::{LocalTask, Topology};

/// The rules for `topology`, without the parts that [`Pools`](super::Pools) adds.
pub(in crate::plane) fn inside(topology: &Topology, interfaces: Interfaces) -> Firewall {
    let mut maps = Maps::default();
    // The sets hold, in this order: the addresses of all tasks; pairs of equal addresses, for tasks that connect
    // to themselves; the tasks that may connect to the outside; the ports that outside clients may reach through
    // other nodes.
    maps.add("tasks", 4, None);
    maps.add("selves", 8, None);
    maps.add("outward", 4, None);
    maps.add("inward", 12, None);
    for (address, task) in local(topology) {
        maps.put("tasks", bytes(address), Value::None);
        maps.put("selves", [bytes(address), bytes(address)].concat(), Value::None);
        let of = |id| topology.networks.get(id);
        let has_rules = !task.is_sandboxed || topology.sandbox.is_some();
        if has_rules && task.addresses.keys().filter_map(of).any(|network| !network.is_internal) {
            maps.put("outward", bytes(address), Value::None);
        }
        for (protocol, number) in &task.ports {
            maps.put("inward", [bytes(address), port(*protocol, *number)].concat(), Value::None);
        }
    }
    for address in topology.remote.keys() {
        maps.put("tasks", bytes(*address), Value::None);
    }
    maps.add("stopping", 4, None);
    for address in topology.stopping.keys() {
        maps.put("stopping", bytes(*address), Value::None);
    }
    let mut chains = balance(topology, interfaces, None, &mut maps);
    let to_host = rule(only(Field::OutputInterface, interfaces.host), [Expression::Masquerade]);
    let mut leaving = vec![hairpin(), to_host];
    if let Some(nodes) = &topology.sandbox {
        leaving.insert(0, sandbox::leaving(interfaces));
        chains.extend(sandbox::inside(topology, nodes, interfaces, &mut maps));
    }
    if topology.has_http_proxy {
        leaving.push(http_proxy::leaving(interfaces));
        chains.push(http_proxy::reach(interfaces));
    }
    chains.push(chain("leaving", Hook::PostroutingNat, leaving));
    chains.push(gateway());
    chains.push(passing(topology, interfaces, &mut maps));
    chains.extend(returning(interfaces));
    chains.push(entering(topology, interfaces));
    chains.extend(guards(topology, interfaces, None, &mut maps));
    Firewall { maps: maps.0, chains }
}

/// Leads connections to the gateway's address to the node, because in Docker the gateway is the host. Programs use
/// that address to reach published ports. Containers without access to the outside are left out.
fn gateway() -> Chain {
    let to_node = vec![
        read(Field::Destination, 0),
        Expression::Is { at: 0, value: bytes(GATEWAY_ADDRESS) },
        read(Field::Source, 0),
        Expression::In { set: "outward".to_owned(), at: 0 },
        Expression::Load { value: NODE_ADDRESS.octets(), at: 0 },
        Expression::Dnat { at: 0, has_port: false },
    ];
    chain("gateway", Hook::PreroutingNat, vec![to_node])
}

/// Hairpin NAT: when load balancing sends a task's connection to the same task, the source address is replaced, so
/// that the reply also passes through this namespace.
pub(super) fn hairpin() -> Vec<Expression> {
    vec![
        read(Field::Source, 0),
        read(Field::Destination, 1),
        Expression::In { set: "selves".to_owned(), at: 0 },
        Expression::Masquerade,
    ]
}

/// Every address of a container on this node.
pub(super) fn local(topology: &Topology) -> impl Iterator<Item = (Ipv4Addr, &LocalTask)> {
    let tasks = topology.tasks.values();
    tasks.flat_map(|task| task.addresses.values().map(move |address| (*address, task)))
}

/// Decides which containers may reach each other. Connections to a task that is gone are refused at once, even if
/// they are already established.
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
                read(Field::Destination, 0),
                Expression::NotIn { set: "tasks".to_owned(), at: 0 },
                Expression::Mask { at: 0, mask },
                Expression::In { set: one.clone(), at: 0 },
            ];
            if let Some(protocol) = protocol {
                rule.extend([
                    read(Field::Protocol, 0),
                    Expression::Is { at: 0, value: vec![protocol] },
                ]);
            }
            rule.push(Expression::Reject(reply));
            rule
        };
        dead.extend([missing(Some(TCP), Reply::Reset), missing(None, Reply::Unreachable)]);
        dead.push(reject_unencrypted(interfaces, mask, &one));
        allowed.push(accept_neighbours(mask, two));
    }
    let replies: Vec<_> = allowed.iter().map(|it| accept_echo_replies(interfaces, it)).collect();
    let known = rule(any(Field::State, KNOWN), [Expression::Accept]);
    // Accept outside traffic that came to a published port of this node and was forwarded to a task.
    let [from, is_host] = only(Field::InputInterface, interfaces.host);
    let inward = rule(any(Field::Status, REDIRECTED), [from, is_host, Expression::Accept]);
    // Only local tasks may reach the outside through this host. Tasks on other nodes use their own host.
    let [to, is_host] = only(Field::OutputInterface, interfaces.host);
    let outward = rule(
        except(Field::InputInterface, interfaces.overlay),
        [
            to,
            is_host,
            read(Field::Source, 0),
            Expression::In { set: "outward".to_owned(), at: 0 },
            Expression::Accept,
        ],
    );
    let first = dead
        .into_iter()
        .chain(replies)
        .chain(untranslated(interfaces))
        .chain([known, drop_late_replies(interfaces)])
        .chain(topology.node_access.into_iter().flat_map(|it| node_access::passing(it, interfaces)))
        .chain(entered(interfaces));
    let rest = vec![Expression::Reject(Reply::Prohibited)];
    let rules = first.chain(allowed).chain([inward, outward, rest]);
    chain("passing", Hook::Forward, rules.collect())
}

/// Drops what a stopping task sends from a published UDP port to a client whose flow has been deleted. The
/// packet would begin a connection to the outside, and the client's datagrams would follow it back to this task.
fn drop_late_replies(interfaces: Interfaces) -> Vec<Expression> {
    let is_late = [
        read(Field::Source, 0),
        Expression::In { set: "stopping".to_owned(), at: 0 },
        read(Field::Protocol, 1),
        Expression::Is { at: 1, value: vec![super::UDP] },
        read(Field::Bytes { header: Header::Transport, offset: 0, length: 2 }, 2),
        Expression::In { set: "inward".to_owned(), at: 0 },
        Expression::Drop,
    ];
    rule(only(Field::OutputInterface, interfaces.host), is_late)
}

/// Accepts a packet if the set `pairs` has the subnets of its source and its destination.
fn accept_neighbours(mask: Ipv4Addr, pairs: String) -> Vec<Expression> {
    vec![
        read(Field::Source, 0),
        Expression::Mask { at: 0, mask },
        read(Field::Destination, 1),
        Expression::Mask { at: 1, mask },
        Expression::In { set: pairs, at: 0 },
        Expression::Accept,
    ]
}

/// Applies the rule `neighbours` to the replies to a broadcast or multicast ping in a LAN. Such a reply belongs to
/// no connection, so conntrack considers it invalid.
fn accept_echo_replies(interfaces: Interfaces, neighbours: &[Expression]) -> Vec<Expression> {
    const ECHO_REPLY: u8 = 0;
    let is_reply = [
        read(Field::Protocol, 0),
        Expression::Is { at: 0, value: vec![ICMP] },
        read(Field::Bytes { header: Header::Transport, offset: 0, length: 1 }, 0),
        Expression::Is { at: 0, value: vec![ECHO_REPLY] },
    ];
    let mut all = rule(any(Field::State, INVALID), is_reply);
    all.extend(except(Field::InputInterface, interfaces.ingress));
    all.extend_from_slice(neighbours);
    all
}

/// Rejects packets that are addressed to one of the cluster's networks but would leave through the host,
/// unencrypted. That happens if the route to the network is missing.
fn reject_unencrypted(interfaces: Interfaces, mask: Ipv4Addr, subnets: &str) -> Vec<Expression> {
    let to_network = [
        read(Field::Destination, 0),
        Expression::Mask { at: 0, mask },
        Expression::In { set: subnets.to_owned(), at: 0 },
        Expression::Reject(Reply::Unreachable),
    ];
    rule(only(Field::OutputInterface, interfaces.host), to_network)
}

/// Drops packets that would skip NAT. These are packets in the conntrack state INVALID, and replies that no longer
/// have a route to their entry node.
pub(super) fn untranslated(interfaces: Interfaces) -> [Vec<Expression>; 2] {
    let [mark, has_mark] = except(Field::ConnectionMark, 0);
    [
        rule(any(Field::State, INVALID), [Expression::Drop]),
        rule(only(Field::OutputInterface, interfaces.host), [mark, has_mark, Expression::Drop]),
    ]
}

/// Outside traffic that entered through another node may only reach published ports.
pub(super) fn entered(interfaces: Interfaces) -> [Vec<Expression>; 2] {
    let published = rule(
        only(Field::InputInterface, interfaces.ingress),
        [
            read(Field::Destination, 0),
            read(Field::Protocol, 1),
            read(Field::Port, 2),
            Expression::In { set: "inward".to_owned(), at: 0 },
            Expression::Accept,
        ],
    );
    let others = rule(
        only(Field::InputInterface, interfaces.ingress),
        [Expression::Reject(Reply::Prohibited)],
    );
    [published, others]
}

/// Routes replies back through the entry node of their connection.
///
/// Each entry node has its own conntrack zone, for two reasons. A client may use the same source port for
/// connections to two nodes, and a node must not take over another node's connections.
///
/// Replies only leave through the `ingress` interface. A reply that arrives on that interface is therefore forged,
/// and is dropped.
pub(super) fn returning(interfaces: Interfaces) -> [Chain; 3] {
    let entered = || only(Field::InputInterface, interfaces.ingress);
    let apart = rule(entered(), [read(Field::SourceMac, 0), Expression::Zone { at: 0 }]);
    let is_answer = Expression::Is { at: 0, value: vec![1] };
    let forged = rule(entered(), [read(Field::Direction, 0), is_answer, Expression::Drop]);
    let remember =
        rule(entered(), [read(Field::SourceMac, 0), Expression::MarkConnection { at: 0 }]);
    let [mark, has_mark] = except(Field::ConnectionMark, 0);
    let answer = [mark, has_mark, Expression::Mark { at: 0 }];
    let back = rule(except(Field::InputInterface, interfaces.ingress), answer.clone());
    [
        chain("zones", Hook::Raw, vec![apart]),
        chain("marking", Hook::PreroutingMark, vec![forged, remember, back]),
        chain("own-marking", Hook::OutputMark, vec![answer.to_vec()]),
    ]
}

/// Filters the packets that are addressed to this namespace itself. Only local clients may connect, and only
/// for DNS. Other packets from the host reach this chain only if their port has no tasks. Rejecting such a
/// packet leaves no conntrack entry, so the next packet can reach a new task.
fn entering(topology: &Topology, interfaces: Interfaces) -> Chain {
    let known = rule(any(Field::State, KNOWN), [Expression::Accept]);
    let refuse = |interface| {
        let is_tcp = Expression::Is { at: 0, value: vec![TCP] };
        let reset = [read(Field::Protocol, 0), is_tcp, Expression::Reject(Reply::Reset)];
        let rest = [Expression::Reject(Reply::Unreachable)];
        [
            rule(only(Field::InputInterface, interface), reset),
            rule(only(Field::InputInterface, interface), rest),
        ]
    };
    let others = [interfaces.host, interfaces.overlay, interfaces.ingress].map(refuse);
    let query = [node_access::is_query(interfaces), vec![Expression::Accept]].concat();
    let rules = [known]
        .into_iter()
        .chain(topology.node_access.map(|_| query))
        .chain(others.into_iter().flatten());
    chain("entering", Hook::Input, rules.collect())
}
