//! The rules for the HTTP proxy, which connects to tasks from the containers' network itself. No other program
//! begins a connection there.
//!
//! Towards a task on another node, the proxy is like an outside client, and its own node is the entry node.

use swarm_model::container::{GATEWAY_ADDRESS, NODE_ADDRESS};

use super::{Interfaces, NEW, TCP, UDP, any, bytes, chain, only, read, refuse, rule};
use crate::kernel::{Chain, Expression, Field, Hook, Reply};

fn is(what: Field, value: Vec<u8>) -> [Expression; 2] {
    [read(what, 0), Expression::Is { at: 0, value }]
}

/// Every node has the gateway's address in this network, so another node would keep the replies to it.
pub(super) fn leaving(interfaces: Interfaces) -> Vec<Expression> {
    let source =
        [Expression::Load { value: NODE_ADDRESS.octets(), at: 0 }, Expression::Snat { at: 0 }];
    [
        only(Field::OutputInterface, interfaces.overlay),
        is(Field::Source, bytes(GATEWAY_ADDRESS)),
        source,
    ]
    .concat()
}

/// Lets the proxy reach only the ports that outside clients may reach. Another node checks that for its own tasks.
pub(super) fn reach(interfaces: Interfaces) -> Chain {
    let to_other_node =
        rule(only(Field::OutputInterface, interfaces.overlay), [Expression::Accept]);
    let to_open_port = vec![
        read(Field::Destination, 0),
        read(Field::Protocol, 1),
        read(Field::Port, 2),
        Expression::In { set: "inward".to_owned(), at: 0 },
        Expression::Accept,
    ];
    let new = |protocol| rule(any(Field::State, NEW), is(Field::Protocol, vec![protocol]));
    let others =
        [TCP, UDP].into_iter().flat_map(|protocol| refuse(&new(protocol), Reply::Prohibited));
    chain(
        "http-proxy",
        Hook::Output,
        [to_other_node, to_open_port].into_iter().chain(others).collect(),
    )
}
