//! Nodes that cannot dial each other over UDP: their addresses lead to a socket that never answers.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, timeout};

use super::{Node, any_port, identity, node, root};
use crate::conformance::LONG;
use crate::port::{Connector, Duplex};
use crate::quic::envelope::{Label, seal};
use crate::quic::relay::{find, patience, receive};
use crate::quic::{Contact, Contacts, Reach};
use crate::rpc::{Lane, Method};
use crate::transport::{Membership, MessageStream, Path, Transport};
use crate::tunnel::{Host, Internet, TcpPort};

/// Nodes that reach each other only if one of them is among the first `open`.
fn nodes<const N: usize>(open: usize) -> ([Node; N], UdpSocket) {
    let (root, hole) = (root(1), UdpSocket::bind(any_port()).unwrap());
    let all: [Node; N] =
        std::array::from_fn(|it| node(&identity(&root, it as u128 + 1, Role::Manager), any_port()));
    for (a, b) in (0..N).flat_map(|a| (0..N).map(move |b| (a, b))).filter(|(a, b)| a != b) {
        let addr = if a.min(b) < open { all[b].addr } else { hole.local_addr().unwrap() };
        all[a].mesh.set_address(all[b].id, addr);
    }
    (all, hole)
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(LONG * 3, waiting).await.expect(what);
}

async fn open(from: &Node, to: &Node) -> MessageStream {
    until("connected", async || from.mesh.connect(to.id, Method::Session, LONG).await.is_ok())
        .await;
    let mut stream = from.mesh.open(to.id, Method::Session, "hello".into(), LONG).await.unwrap();
    stream.recv().await.unwrap();
    stream
}

async fn echoes(stream: &mut MessageStream, length: usize) {
    let message = Bytes::from(vec![7; length]);
    stream.send(message.clone()).await.unwrap();
    assert_eq!(timeout(LONG, stream.recv()).await.unwrap(), Ok(Some(message)));
}

#[tokio::test]
async fn a_stream_outlives_its_relays_and_calls_return_to_udp() {
    let ([one, two, a, b], _hole) = nodes(2);
    let mut stream = open(&a, &b).await;
    echoes(&mut stream, 200_000).await;
    let Some(Path::Relay(used)) = a.mesh.path(b.id) else { panic!("not relayed") };
    let (used, spare) = if used == one.id { (one, two) } else { (two, one) };
    used.tasks.shutdown(Duration::ZERO).await;
    echoes(&mut stream, 5000).await;
    assert!(a.mesh.address(b.id).unwrap().ip().is_loopback());

    a.mesh.set_address(b.id, b.addr);
    until("direct", async || a.mesh.path(b.id) == Some(Path::Direct(b.addr))).await;
    spare.tasks.shutdown(Duration::ZERO).await;
    echoes(&mut stream, 5000).await;
}

#[tokio::test]
async fn in_a_crowd_a_relay_is_sought_later_and_still_found() {
    let ([relay, a, b], hole) = nodes(1);
    (100..200).for_each(|it| a.mesh.set_address(NodeId::from_raw(it), hole.local_addr().unwrap()));
    let began = Instant::now();
    let mut stream = open(&a, &b).await;
    assert!(began.elapsed() > Duration::from_millis(1300), "{:?}", began.elapsed());
    echoes(&mut stream, 5000).await;
    assert_eq!(a.mesh.path(b.id), Some(Path::Relay(relay.id)));
}

#[tokio::test]
async fn in_a_crowd_a_dial_does_not_wait_for_a_relay_that_was_just_found() {
    let ([_relay, a, b], hole) = nodes(1);
    (100..200).for_each(|it| a.mesh.set_address(NodeId::from_raw(it), hole.local_addr().unwrap()));
    assert!(patience(&a.mesh.shared, b.id, Lane::Gossip) > Duration::from_secs(5));
    timeout(LONG * 3, find(&a.mesh.shared, b.id)).await.unwrap().unwrap();
    assert_eq!(patience(&a.mesh.shared, b.id, Lane::Gossip), Duration::ZERO);
}

#[tokio::test]
async fn a_flooded_relay_serves_the_other_members() {
    let ([relay, flooder, a, b], _hole) = nodes(1);
    let mut stream = open(&a, &b).await;
    until("connected", async || {
        let shared = &flooder.mesh.shared;
        shared.pool.link(relay.id, Lane::Relay).connection(shared).await.is_ok()
    })
    .await;
    for _ in 0..300 {
        receive(&relay.mesh.shared, flooder.id, Label::To(b.id), vec![0; 1100].into());
    }
    assert!(relay.mesh.shared.routes.warned.lock().unwrap().is_some(), "the relay warns");
    let connection = flooder.mesh.shared.pool.link(relay.id, Lane::Relay).live().unwrap();
    let junk = seal(Label::To(b.id), &[0; 1100]);
    flooder.tasks.spawn("flood", async move {
        while connection.send_datagram_wait(junk.clone()).await.is_ok() {}
    });
    while relay.mesh.traffic().0 < 3 << 20 {
        echoes(&mut stream, 100).await;
    }
}

#[tokio::test]
async fn a_metered_node_relays_nothing_and_a_relay_serves_only_members() {
    let ([metered, strict, a, b], _hole) = nodes(2);
    metered.mesh.set_metered([metered.id].into());
    strict.members.set(a.id, Membership::Unlisted);
    a.mesh.connect(b.id, Method::Session, Duration::from_secs(1)).await.expect_err("no relay");
    metered.mesh.set_metered([].into());
    echoes(&mut open(&a, &b).await, 1).await;
}

/// Every name has the addresses `udp`, and every TCP connection goes to loopback.
#[derive(Debug, Default)]
struct Loopback {
    udp: Mutex<Vec<SocketAddr>>,
    connections: Mutex<Vec<std::net::TcpStream>>,
}

impl Internet for Loopback {
    fn resolve<'a>(&'a self, _: &'a Host) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(async { Ok(self.udp.lock().unwrap().clone()) })
    }

    fn connect<'a>(&'a self, host: &'a Host) -> BoxFuture<'a, io::Result<Box<dyn Duplex>>> {
        Box::pin(async {
            let stream = TcpStream::connect((any_port().ip(), host.port)).await?.into_std()?;
            stream.set_nodelay(true)?;
            self.connections.lock().unwrap().push(stream.try_clone()?);
            Ok(Box::new(TcpStream::from_std(stream)?) as Box<dyn Duplex>)
        })
    }
}

/// Gives `hub` a name and a TCP port, which `others` know.
async fn listen(hub: &Node, others: &[&Node]) -> (Arc<Loopback>, SocketAddr) {
    let (internet, port) = (Arc::new(Loopback::default()), Arc::new(TcpPort::default()));
    let listener = TcpListener::bind(any_port()).await.unwrap();
    let addr = listener.local_addr().unwrap();
    hub.tasks.spawn("port", port.clone().serve(listener, hub.tasks.clone()).map(drop));
    let host = Some(Host { name: "hub.test".to_owned(), port: 1 });
    let contact = Contact { host, tcp_port: Some(addr.port()) };
    let reach = Reach { internet: internet.clone(), port, own: Some(contact.clone()) };
    hub.mesh.set_reach(reach.clone(), Contacts::default());
    for other in others {
        let known = Contacts { joined: [(hub.id, contact.clone())].into(), told: [].into() };
        other.mesh.set_reach(Reach { port: Arc::default(), own: None, ..reach.clone() }, known);
    }
    (internet, addr)
}

#[tokio::test]
async fn tunnels_carry_calls_both_ways_survive_tcp_and_yield_to_a_resolved_name() {
    let ([hub, a, b], _hole) = nodes(0);
    let (internet, _) = listen(&hub, &[&a, &b]).await;
    let (up, other) = tokio::join!(open(&a, &hub), open(&b, &hub));
    let mut streams = [up, other, open(&hub, &a).await, open(&a, &b).await];
    assert_eq!([a.mesh.path(hub.id), hub.mesh.path(a.id)], [Some(Path::Tcp); 2]);
    for connection in internet.connections.lock().unwrap().drain(..) {
        connection.shutdown(std::net::Shutdown::Both).unwrap();
    }
    for stream in &mut streams {
        echoes(stream, 100_000).await;
    }
    assert!(a.mesh.shared.directory.contacts.borrow().told.contains_key(&hub.id));
    internet.udp.lock().unwrap().push(hub.addr);
    until("direct", async || a.mesh.path(hub.id) == Some(Path::Direct(hub.addr))).await;
}

#[tokio::test]
async fn strangers_on_the_tcp_port_are_limited_and_keep_no_member_out() {
    let ([hub, a], _hole) = nodes(0);
    let (_internet, addr) = listen(&hub, &[&a]).await;
    let mut idle = Vec::new();
    for _ in 0..140 {
        idle.push(TcpStream::connect(addr).await.unwrap());
    }
    idle[0].read_u8().await.expect_err("the oldest is closed");
    assert!(hub.tasks.running()["tunnel"] > 100, "it is closed before the deadline");
    let key = "Sec-WebSocket-Key: a\r\nSwarm-Tunnel: 1\r\n";
    for (path, headers, status) in [("x", key, "404"), ("mesh", "", "400"), ("sites", key, "503")] {
        let stream = Box::new(TcpStream::connect(addr).await.unwrap());
        let mut stream = Connector::outer("hub.test", stream).await.unwrap();
        let request = format!("GET /.well-known/swarm/{path} HTTP/1.1\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = [0; 12];
        stream.read_exact(&mut answer).await.unwrap();
        assert!(answer.ends_with(status.as_bytes()), "{path}");
    }
    echoes(&mut open(&a, &hub).await, 1).await;
}
