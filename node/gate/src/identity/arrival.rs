//! The addresses at which tasks reach the APIs, and their connections.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use swarm_access::Caller;
use swarm_model::id::NodeId;
use swarm_network::DNS_SERVER;
use tokio::io::DuplexStream;
use tokio::net::UnixStream;

/// The address of the APIs for tasks in networks.
pub const INSIDE: SocketAddrV4 = SocketAddrV4::new(DNS_SERVER, 443);

/// The port of the APIs for tasks on the node's network, where port 443 must stay free.
const HOST_PORT: u16 = 26443;

/// A connection for the server of the APIs.
#[derive(Debug)]
pub enum Arrival {
    /// TLS from a task of a node, with the task's address as that node states it.
    Tunnel(DuplexStream, NodeId, Ipv4Addr),
    /// Docker's API for a task of this node.
    Socket(UnixStream, Caller, Share),
}

/// Counts a connection until it is dropped.
#[derive(Debug)]
pub struct Share(pub Arc<()>);

/// The address of the APIs for tasks on the network of `node`. Several nodes can share a machine.
pub fn on_host(node: NodeId) -> SocketAddrV4 {
    let [a, b, ..] = node.raw().to_le_bytes();
    SocketAddrV4::new(Ipv4Addr::new(127, 11, a, b), HOST_PORT)
}
