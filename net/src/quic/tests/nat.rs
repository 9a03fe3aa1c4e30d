//! A node behind a router that translates addresses (NAT). A relay on loopback acts as the router.

use std::time::Duration;

use bytes::Bytes;
use swarm_model::node::Role;
use tokio::net::UdpSocket;
use tokio::time::{sleep, timeout};

use super::{Node, any_port, identity, node, root};
use crate::ca::Root;
use crate::conformance::LONG;
use crate::transport::Transport;

const PAUSE: Duration = Duration::from_millis(50);

/// Two nodes with a router between them.
struct Site {
    root: Root,
    inside: Node,
    outside: Node,
    /// The inside node reaches the outside node at this socket's address.
    gate: UdpSocket,
    /// The announced address of the inside node. It never answers.
    _private: UdpSocket,
}

async fn socket() -> UdpSocket {
    UdpSocket::bind(any_port()).await.expect("bound")
}

impl Site {
    /// Two nodes that have a gossip connection in each direction, through the public port `mapping`.
    async fn connected(mapping: &UdpSocket) -> Self {
        let root = root(1);
        let inside = node(&identity(&root, 1, Role::Worker), any_port());
        let outside = node(&identity(&root, 2, Role::Manager), any_port());
        let (gate, private) = (socket().await, socket().await);
        inside.mesh.set_address(outside.id, gate.local_addr().expect("bound"));
        outside.mesh.set_address(inside.id, private.local_addr().expect("bound"));
        let mut site = Self { root, inside, outside, gate, _private: private };
        site.gossip(mapping, mapping, Bytes::from_static(b"before")).await;
        site
    }

    /// Both nodes send `payload` until each has received it. Meanwhile, the router sends the inside node's packets
    /// from the public port `outward`, and passes on the packets that arrive at the public port `inward`.
    async fn gossip(&mut self, outward: &UdpSocket, inward: &UdpSocket, payload: Bytes) {
        let Self { inside, outside, gate, .. } = self;
        let routes = [(&*gate, outward, outside.addr), (inward, &*gate, inside.addr)];
        let router = futures::future::join_all(routes.map(|(from, via, to)| async move {
            let mut packet = vec![0; 1 << 16];
            while let Ok((size, _source)) = from.recv_from(&mut packet).await {
                via.send_to(&packet[..size], to).await.expect("sent");
            }
        }));
        let exchange = async {
            let mut arrived = (false, false);
            while arrived != (true, true) {
                inside.mesh.datagram(outside.id, payload.clone()).expect("sent");
                outside.mesh.datagram(inside.id, payload.clone()).expect("sent");
                sleep(PAUSE).await;
                arrived.0 |= has_received(inside, &payload);
                arrived.1 |= has_received(outside, &payload);
            }
        };
        tokio::select! {
            _failed = router => panic!("the router cannot receive"),
            done = timeout(LONG, exchange) => done.expect("gossip passes in both directions"),
        }
    }
}

/// Takes all waiting datagrams of `node`, and returns true if `payload` is among them.
fn has_received(node: &mut Node, payload: &Bytes) -> bool {
    let mut found = false;
    while let Ok((_peer, datagram)) = node.datagrams.try_recv() {
        found |= datagram == *payload;
    }
    found
}

#[tokio::test]
async fn gossip_follows_a_peer_whose_public_port_changes() {
    let ports = [socket().await, socket().await, socket().await];
    let mut site = Site::connected(&ports[0]).await;
    for (round, port) in ports.iter().enumerate().skip(1) {
        site.gossip(port, port, round.to_string().into()).await;
        assert_eq!(site.outside.mesh.address(site.inside.id), port.local_addr().ok());
    }
}

#[tokio::test]
async fn gossip_reaches_a_restarted_peer_that_does_not_reset_the_old_connection() {
    let mapping = socket().await;
    let mut site = Site::connected(&mapping).await;
    // The router no longer passes on the packets of the old node.
    let _old_gate = std::mem::replace(&mut site.gate, socket().await);
    // The reset of a node with another key is not valid for the old connection.
    let restarted = node(&identity(&site.root, 1, Role::Worker), any_port());
    restarted.mesh.set_address(site.outside.id, site.gate.local_addr().expect("bound"));
    let _silent = std::mem::replace(&mut site.inside, restarted);
    site.gossip(&mapping, &mapping, Bytes::from_static(b"after")).await;
}

#[tokio::test]
async fn a_connection_that_works_one_way_is_kept_while_no_dial_succeeds() {
    let (old, new) = (socket().await, socket().await);
    let mut site = Site::connected(&old).await;
    // The outside node discards the acknowledgements, because they come from another port than it dialed. Its
    // datagrams still arrive.
    for round in 0..30_u32 {
        site.gossip(&new, &old, round.to_string().into()).await;
    }
}
