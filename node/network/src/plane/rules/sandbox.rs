//! Keeps sandboxed containers away from the programs of nodes and from link-local addresses.
//!
//! The containers' network refuses the known addresses of nodes, except for published ports. The host sees
//! sandboxed containers with a source address of their own, and delivers nothing from that address to its
//! programs. This also covers broadcasts, new addresses, and a published port that another program has taken.

use std::net::Ipv4Addr;

use swarm_model::container::NODE_ADDRESS;
use swarm_model::subnet::mask;

use super::{Interfaces, Maps, bytes, chain, named, only, port, read, refuse, rule};
use crate::kernel::{Chain, Expression, Field, Firewall, Hook, Reply, Value};
use crate::topology::{Sandbox, Topology};

const SANDBOXED: &str = "sandboxed";
const OWN: &str = "own-node";
const OTHERS: &str = "other-nodes";
/// Names of the sets of published ports: those of this node, of all nodes, and of one node with its address.
const HERE: &str = "published-here";
const EVERYWHERE: &str = "published-everywhere";
const THERE: &str = "published-there";

/// The ports of floating addresses, which the own host forwards.
const FLOATING: &str = "floating";

const PORT: [Field; 2] = [Field::Protocol, Field::Port];

fn is_in(fields: &[Field], set: &str) -> Vec<Expression> {
    let key = (0..).zip(fields).map(|(at, field)| read(*field, at));
    key.chain([Expression::In { set: set.to_owned(), at: 0 }]).collect()
}

fn is_leaving(interfaces: Interfaces) -> Vec<Expression> {
    [only(Field::OutputInterface, interfaces.host).into(), is_in(&[Field::Source], SANDBOXED)]
        .concat()
}

/// The rule that gives sandboxed containers their source address.
pub(super) fn leaving(interfaces: Interfaces) -> Vec<Expression> {
    let source = Expression::Load { value: interfaces.sandbox_source, at: 0 };
    [is_leaving(interfaces), vec![source, Expression::Snat { at: 0 }]].concat()
}

/// The chains of the containers' network.
pub(super) fn inside(
    topology: &Topology,
    nodes: &Sandbox,
    interfaces: Interfaces,
    maps: &mut Maps,
) -> [Chain; 2] {
    fill(topology, nodes, maps);
    let to = |set| is_in(&[Field::Destination], set);
    // This node serves the ports of all nodes itself. On another node, a program may have taken the port.
    let to_host = vec![
        Expression::Load { value: NODE_ADDRESS.octets(), at: 0 },
        Expression::Dnat { at: 0, has_port: false },
    ];
    let redirect =
        [is_in(&[Field::Source], SANDBOXED), to(OTHERS), is_in(&PORT, EVERYWHERE), to_host];
    let accept = |condition: Vec<Expression>| [condition, vec![Expression::Accept]].concat();
    let floating = accept(is_in(&[Field::Destination, Field::Protocol, Field::Port], FLOATING));
    let mut rules = vec![
        floating.clone(),
        accept(vec![
            read(Field::Source, 0),
            Expression::NotIn { set: SANDBOXED.to_owned(), at: 0 },
        ]),
        // Programs of nodes are clients of published ports, too.
        accept(vec![read(Field::Direction, 0), Expression::Is { at: 0, value: vec![1] }]),
        accept([to(OWN), is_in(&PORT, HERE)].concat()),
        accept(is_in(&[Field::Destination, Field::Protocol, Field::Port], THERE)),
    ];
    let link_local = vec![
        read(Field::Destination, 0),
        Expression::Mask { at: 0, mask: mask(16) },
        Expression::Is { at: 0, value: vec![169, 254, 0, 0] },
    ];
    for closed in [to(OWN), to(OTHERS), link_local] {
        rules.extend(refuse(&[is_leaving(interfaces), closed].concat(), Reply::Prohibited));
    }
    [
        chain("sandbox-ports", Hook::PreroutingNat, vec![floating, redirect.concat()]),
        chain("sandbox", Hook::Forward, rules),
    ]
}

fn fill(topology: &Topology, nodes: &Sandbox, maps: &mut Maps) {
    for (set, length) in [
        (SANDBOXED, 4),
        (OWN, 4),
        (OTHERS, 4),
        (HERE, 8),
        (EVERYWHERE, 8),
        (THERE, 12),
        (FLOATING, 12),
    ] {
        maps.add(set, length, None);
    }
    let mut put = |set, key| maps.put(set, key, Value::None);
    let tasks = topology.tasks.values().filter(|task| task.is_sandboxed);
    tasks.flat_map(|task| task.addresses.values()).for_each(|it| put(SANDBOXED, bytes(*it)));
    nodes.own.iter().chain([&NODE_ADDRESS]).for_each(|it| put(OWN, bytes(*it)));
    nodes.others.difference(&nodes.own).for_each(|it| put(OTHERS, bytes(*it)));
    topology.ports.iter().for_each(|it| put(HERE, port(it.protocol, it.published)));
    for (protocol, at, _) in &topology.floating_ports {
        put(FLOATING, [bytes(*at.ip()), port(*protocol, at.port())].concat());
    }
    for (at, protocols) in &topology.exposed {
        for key in protocols.iter().map(|it| port(*it, at.port())) {
            match *at.ip() {
                Ipv4Addr::UNSPECIFIED => put(EVERYWHERE, key),
                address => put(THERE, [bytes(address), key].concat()),
            }
        }
    }
}

/// Adds the rules to the host's table. `device` is the interface to the containers' network.
pub(in crate::plane) fn outside(host: &mut Firewall, device: &str, interfaces: Interfaces) {
    let source = Expression::Is { at: 0, value: interfaces.sandbox_source.into() };
    let mut from = rule(named(Field::InputName, device), [read(Field::Source, 0), source]);
    host.chains.push(chain("sandbox", Hook::Input, refuse(&from, Reply::Prohibited).into()));
    from.push(Expression::Masquerade);
    host.chains.push(chain("sandbox-leaving", Hook::PostroutingNat, vec![from]));
}
