//! Tests of containers on one host: the answers of their DNS server, and what they can reach outside their
//! networks.
#![expect(
    clippy::disallowed_methods,
    clippy::panic,
    clippy::unwrap_used,
    reason = "tests end at the first surprise, and real processes need real time"
)]

#[macro_use]
extern crate swarm_testing;
use swarm_testing::main;

mod firewall;
mod host;
mod lans;
mod machine;
mod names;
mod programs;
mod reach;
mod servers;

use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);
