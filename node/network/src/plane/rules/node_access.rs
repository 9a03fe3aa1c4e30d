//! The rules that let the programs of nodes reach one network: see [`NodeAccess`].
//!
//! Towards a container on another node, such a program is like an outside client, and its own node is the entry
//! node. The host forwards nothing into the network for its neighbours.

use std::net::Ipv4Addr;

use swarm_model::container::NODE_ADDRESS;
use swarm_model::subnet::{Subnet, mask};
use swarm_model::traffic::NODE_DNS_ADDRESS;

use super::{Interfaces, TCP, bytes, chain, only, read};
use crate::dns::DNS_SERVER;
use crate::kernel::{Chain, Expression, Field, Hook};
use crate::topology::NodeAccess;

fn is(what: Field, address: Ipv4Addr) -> Vec<Expression> {
    vec![read(what, 0), Expression::Is { at: 0, value: bytes(address) }]
}

fn is_port(number: u16) -> Vec<Expression> {
    vec![read(Field::Port, 0), Expression::Is { at: 0, value: number.to_be_bytes().into() }]
}

/// Matches the connections from `interface` that were addressed to `subnet`, unlike those of published ports.
pub(super) fn enters(interface: u32, subnet: Subnet) -> Vec<Expression> {
    let mut all = only(Field::InputInterface, interface).to_vec();
    all.extend([
        read(Field::OriginalDestination, 0),
        Expression::Mask { at: 0, mask: mask(subnet.prefix()) },
        Expression::Is { at: 0, value: bytes(subnet.first()) },
    ]);
    all
}

/// Accepts the connections of this node's programs.
pub(super) fn accept_own(access: NodeAccess, interfaces: Interfaces) -> [Vec<Expression>; 2] {
    [access.source, NODE_ADDRESS].map(|source| {
        [
            enters(interfaces.host, access.subnet),
            is(Field::Source, source),
            vec![Expression::Accept],
        ]
        .concat()
    })
}

/// Accepts the new connections of all nodes. Another node has applied these rules to its own connections.
pub(super) fn passing(access: NodeAccess, interfaces: Interfaces) -> Vec<Vec<Expression>> {
    let mut rules = accept_own(access, interfaces).to_vec();
    // The host's own rules drop these too, except while its firewall is being reloaded.
    rules.push([enters(interfaces.host, access.subnet), vec![Expression::Drop]].concat());
    rules.push([enters(interfaces.ingress, access.subnet), vec![Expression::Accept]].concat());
    rules
}

/// Matches the DNS queries of this node's programs.
pub(super) fn is_query(interfaces: Interfaces) -> Vec<Expression> {
    [
        enters(interfaces.host, Subnet::one(NODE_DNS_ADDRESS)),
        is(Field::Source, NODE_ADDRESS),
        is_port(53),
    ]
    .concat()
}

/// Leads those queries to the server.
pub(super) fn to_dns(interfaces: Interfaces) -> Vec<Expression> {
    let server = Expression::Load { value: DNS_SERVER.octets(), at: 0 };
    [is_query(interfaces), vec![server, Expression::Dnat { at: 0, has_port: false }]].concat()
}

/// A chain for the host. As in containers, the APIs answer at the address of the DNS server.
pub(in crate::plane) fn to_api(access: NodeAccess) -> Chain {
    let is_tcp = vec![read(Field::Protocol, 0), Expression::Is { at: 0, value: vec![TCP] }];
    let redirect = vec![
        Expression::Load { value: access.api.ip().octets(), at: 0 },
        Expression::LoadPort { value: access.api.port(), at: 1 },
        Expression::Dnat { at: 0, has_port: true },
    ];
    let rule = [is(Field::Destination, NODE_DNS_ADDRESS), is_tcp, is_port(443), redirect].concat();
    chain("api", Hook::OutputNat, vec![rule])
}
