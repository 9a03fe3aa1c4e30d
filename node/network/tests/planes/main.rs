//! Two hosts with real data planes, and containers on them.
#![expect(
    clippy::disallowed_methods,
    clippy::panic,
    clippy::unwrap_used,
    reason = "tests end at the first surprise, and real processes need real time"
)]

#[macro_use]
extern crate swarm_testing;
use swarm_testing::main;

mod containers;
mod guards;
mod hosts;
mod ipv6;
mod ipv6_ports;
mod members;
mod outsider;
mod paths;
mod ports;
mod sockets;
mod wire;
