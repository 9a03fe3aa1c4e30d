//! The loopback addresses of tasks and services on a node without root. This module does no I/O.
//!
//! Every user may listen on any address in 127.0.0.0/8. The addresses are derived from hashes, so they need not be
//! stored, and they stay the same after a restart of the daemon. Running tasks keep using the addresses that they
//! got at their start, so the hash function must never change.

use std::net::{Ipv4Addr, SocketAddrV4};

use ring::digest::{SHA256, digest};
use swarm_model::id::{NodeId, ObjectId, TaskId};

/// The port of all endpoints. An endpoint is a loopback address on which the daemon accepts connections for one
/// port of one service, so the IP address alone identifies both. An endpoint cannot use the service's own port:
/// ports below 1024 need root, and the endpoint would conflict with programs that bind that port on the wildcard
/// address.
pub(crate) const PORT: u16 = 12_377;
/// The addresses of tasks are in 127.64.0.0/10.
const TASKS: Ipv4Addr = Ipv4Addr::new(127, 64, 0, 0);
/// The addresses of endpoints are in 127.128.0.0/10.
const ENDPOINTS: Ipv4Addr = Ipv4Addr::new(127, 128, 0, 0);
/// The mask for the host part of these ranges.
const HOST_MASK: u32 = (1 << 22) - 1;

/// A hash that is the same in all versions and on all machines.
pub fn hash(text: &str) -> u32 {
    let digest = digest(&SHA256, text.as_bytes());
    u32::from_be_bytes(*digest.as_ref().first_chunk().expect("a digest has 32 bytes"))
}

fn within(range: Ipv4Addr, text: &str) -> Ipv4Addr {
    Ipv4Addr::from_bits(range.to_bits() | (hash(text) & HOST_MASK))
}

/// The address on which a task listens. If two tasks of a node get the same address and port, the second task
/// fails. Its replacement has a new id, and therefore gets another address.
pub fn task_address(task: TaskId) -> Ipv4Addr {
    within(TASKS, &task.to_string())
}

/// The possible addresses of an endpoint, in order of preference. The addresses depend on the node, so that
/// several nodes can run on one machine.
pub fn endpoint_addresses(
    node: NodeId,
    network: ObjectId,
    name: &str,
    port: u16,
) -> impl Iterator<Item = SocketAddrV4> {
    let key = format!("{node} {network} {name} {port}");
    (0..HOST_MASK)
        .map(move |turn| SocketAddrV4::new(within(ENDPOINTS, &format!("{key} {turn}")), PORT))
}
