//! DNS for containers: each node answers the queries of its own containers from its local state, without a leader.
//!
//! Queries for the names of services and tasks are answered here. All other queries are forwarded to the DNS
//! servers that the container names, or else to those that the host uses.

mod alias;
mod answer;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz;
mod message;
mod outage;
mod quota;
mod records;
mod resolve;
mod search;
mod server;
mod stream;
mod upstream;

use std::net::Ipv4Addr;

pub(crate) use outage::Outage;
pub(crate) use resolve::Zone;
pub(crate) use server::Server;

/// The address of the DNS server in each container, as in Docker. Configurations of proxies often hard-code this
/// address.
pub const DNS_SERVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
