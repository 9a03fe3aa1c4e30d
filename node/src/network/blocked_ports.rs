//! The node ports that containers are not allowed to reach. Pure.

use std::net::{IpAddr, SocketAddr, SocketAddrV4};

use swarm_model::view::View;
use swarm_network::frames_port::for_frames;
use swarm_network::topology::Closed;

/// The blocked ports: each node's mesh port, and the port at which its data plane receives frames. `listen` is the
/// listening address of this node's mesh.
pub(super) fn of(view: &View, listen: SocketAddr) -> Closed {
    let both = |mesh: SocketAddr| [mesh, for_frames(mesh)];
    let addresses =
        view.nodes.values().filter_map(|node| node.status.addr.parse::<SocketAddr>().ok());
    // The holder of a floating address is not known. Nodes usually have the same ports.
    let floating = view.floating().iter().flat_map(|it| it.addresses());
    let addresses = addresses.chain(floating.map(|ip| SocketAddr::new(ip, listen.port())));
    // Containers cannot reach any IPv6 address outside of their networks.
    let ipv4 = |at: SocketAddr| match at.ip().to_canonical() {
        IpAddr::V4(ip) => Some(SocketAddrV4::new(ip, at.port())),
        IpAddr::V6(_) => None,
    };
    Closed {
        own: both(listen).map(|at| at.port()).into(),
        known: addresses.flat_map(both).filter_map(ipv4).collect(),
        tunnels: None,
    }
}
