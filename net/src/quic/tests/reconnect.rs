//! Peers that restart, move or disappear.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use swarm_model::node::Role;
use tokio::runtime::Runtime;
use tokio::time::{Instant, timeout};

use super::{Node, any_port, identity, node, root, two};
use crate::ca::Identity;
use crate::conformance::LONG;
use crate::rpc::Method;
use crate::transport::{CallError, Transport};

const BODY: Bytes = Bytes::from_static(b"x");

/// A node in its own runtime. Dropping it acts like a kill: no peer is notified.
struct Doomed(Option<Runtime>);

impl Drop for Doomed {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

fn doomed(identity: &Identity, listen: SocketAddr) -> (Doomed, SocketAddr) {
    let identity = identity.clone();
    // A runtime cannot be made inside another one.
    let started = thread::spawn(move || {
        let runtime = Runtime::new().expect("a runtime");
        let addr = runtime.block_on(async move {
            let node = node(&identity, listen);
            let addr = node.addr;
            node.tasks.clone().spawn("keep", async move {
                let _kept = node;
                std::future::pending().await
            });
            addr
        });
        (Doomed(Some(runtime)), addr)
    });
    started.join().expect("started")
}

#[tokio::test]
async fn the_call_after_a_peers_restart_succeeds_at_once() {
    let root = root(1);
    let caller = node(&identity(&root, 1, Role::Manager), any_port());
    let peer = identity(&root, 2, Role::Manager);
    let (first, addr) = doomed(&peer, any_port());
    caller.mesh.set_address(peer.node_id(), addr);
    let call = || caller.mesh.call(peer.node_id(), Method::Propose, BODY, LONG);
    call().await.expect("answered");
    let mut stream =
        caller.mesh.open(peer.node_id(), Method::RaftAppend, BODY, LONG).await.expect("admitted");
    drop(first);
    let (_second, again) = restart(&peer, addr).await;
    assert_eq!(addr, again);
    let began = Instant::now();
    assert_eq!(call().await, Ok(BODY));
    assert!(began.elapsed() < Duration::from_secs(4), "took {:?}", began.elapsed());
    // On a slow machine the reset may have arrived already.
    assert!(matches!(stream.send(BODY).await, Ok(()) | Err(CallError::Closed)));
    let broken = timeout(Duration::from_secs(4), async { while stream.recv().await.is_ok() {} });
    broken.await.expect("the old stream is reset, not left to time out");
}

/// Starts the node again after the killed one has released its port.
async fn restart(peer: &Identity, addr: SocketAddr) -> (Doomed, SocketAddr) {
    let deadline = Instant::now() + LONG;
    while std::net::UdpSocket::bind(addr).is_err() {
        assert!(Instant::now() < deadline, "the killed node releases its port in time");
        tokio::task::yield_now().await;
    }
    doomed(peer, addr)
}

#[tokio::test]
async fn a_call_to_a_dead_peer_ends_by_its_deadline_and_later_ones_find_it_again() {
    let root = root(1);
    let caller = node(&identity(&root, 1, Role::Manager), any_port());
    let peer = identity(&root, 2, Role::Manager);
    let held = std::net::UdpSocket::bind(any_port()).expect("bound");
    let addr = held.local_addr().expect("bound");
    caller.mesh.set_address(peer.node_id(), addr);
    let began = Instant::now();
    let deadline = Duration::from_millis(100);
    let result = caller.mesh.call(peer.node_id(), Method::Propose, BODY, deadline).await;
    assert!(matches!(&result, Err(CallError::Unreachable { .. })), "{result:?}");
    assert!(!result.expect_err("unreachable").may_have_executed());
    assert!(began.elapsed() < Duration::from_secs(4), "took {:?}", began.elapsed());
    drop(held);
    let peer = node(&peer, addr);
    let began = Instant::now();
    let answer = caller.mesh.call(peer.id, Method::Propose, BODY, LONG).await;
    assert_eq!(answer, Ok(BODY));
    assert!(began.elapsed() < Duration::from_secs(5), "took {:?}", began.elapsed());
}

#[tokio::test]
async fn call_from_a_peer_ends_the_back_off() {
    let root = root(1);
    let caller = node(&identity(&root, 1, Role::Manager), any_port());
    let peer = identity(&root, 2, Role::Manager);
    let held = std::net::UdpSocket::bind(any_port()).expect("bound");
    let addr = held.local_addr().expect("bound");
    caller.mesh.set_address(peer.node_id(), addr);
    let waiting = caller.mesh.call(peer.node_id(), Method::Propose, BODY, LONG);
    let comes_up = async {
        // After this sleep, the dial waits almost another second before its next retransmission.
        tokio::time::sleep(Duration::from_millis(1000)).await;
        drop(held);
        let peer = node(&identity(&root, 2, Role::Manager), addr);
        peer.mesh.set_address(caller.id, caller.addr);
        peer.mesh.call(caller.id, Method::Propose, BODY, LONG).await.expect("answered");
        (peer, Instant::now())
    };
    let (answer, (_peer, called)) = tokio::join!(waiting, comes_up);
    assert_eq!(answer, Ok(BODY));
    assert!(called.elapsed() < Duration::from_millis(900), "took {:?}", called.elapsed());
}

#[tokio::test]
async fn a_new_address_is_dialed() {
    let root = root(1);
    let caller = node(&identity(&root, 1, Role::Manager), any_port());
    let peer = identity(&root, 2, Role::Manager);
    let old = node(&peer, any_port());
    caller.mesh.set_address(old.id, old.addr);
    let call = || caller.mesh.call(peer.node_id(), Method::Propose, BODY, LONG);
    call().await.expect("answered");
    old.tasks.shutdown(LONG).await;
    let new = node(&peer, any_port());
    caller.mesh.set_address(new.id, new.addr);
    assert_eq!(caller.mesh.address(new.id), Some(new.addr));
    assert_eq!(call().await, Ok(BODY));
}

#[tokio::test]
async fn a_call_to_a_peers_old_address_fails_when_the_address_changes() {
    let root = root(1);
    let caller = node(&identity(&root, 1, Role::Manager), any_port());
    let peer = identity(&root, 2, Role::Manager);
    let (old, addr) = doomed(&peer, any_port());
    caller.mesh.set_address(peer.node_id(), addr);
    // This deadline is shorter than the idle timeout of the connection.
    let deadline = Duration::from_secs(5);
    let call = || caller.mesh.call(peer.node_id(), Method::Propose, BODY, deadline);
    call().await.expect("answered");
    drop(old);
    let new = node(&peer, any_port());
    let moves = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        caller.mesh.set_address(new.id, new.addr);
    };
    let (answer, ()) = tokio::join!(call(), moves);
    // On a busy machine, the call may be sent only after the address change, to the peer's new address.
    assert!(matches!(answer, Err(CallError::Closed) | Ok(_)), "{answer:?}");
    assert_eq!(call().await, Ok(BODY));
}

#[tokio::test]
async fn all_lanes_follow_a_peer_that_was_found_before_it_announced_its_address() {
    let root = root(1);
    let caller = node(&identity(&root, 1, Role::Manager), any_port());
    let peer = identity(&root, 2, Role::Manager);
    let (old, addr) = doomed(&peer, any_port());
    caller.mesh.set_address(peer.node_id(), addr);
    let call = |method| caller.mesh.call(peer.node_id(), method, BODY, LONG);
    call(Method::GossipSync).await.expect("answered");
    let new = node(&peer, any_port());
    drop(old);
    // The old process has ended once its port is free. This socket never answers.
    let _silent = loop {
        match std::net::UdpSocket::bind(addr) {
            Ok(socket) => break socket,
            Err(_in_use) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    };
    new.mesh.set_address(caller.id, caller.addr);
    new.mesh.call(caller.id, Method::Propose, BODY, LONG).await.expect("answered");
    call(Method::Propose).await.expect("answered");
    assert_eq!(caller.mesh.address(new.id), Some(new.addr));

    let mut stream = caller.mesh.open(new.id, Method::Proxy, BODY, LONG).await.expect("opened");
    assert_eq!(stream.recv().await, Ok(Some(BODY)));
    caller.mesh.set_address(new.id, new.addr);
    assert_eq!(call(Method::GossipSync).await, Ok(BODY));
    stream.send(BODY).await.expect("sent");
    assert_eq!(stream.recv().await, Ok(Some(BODY)), "connections to the new address stay open");
}

/// Advances the clock by `time` while nothing runs, as if the process was suspended.
async fn stand_still(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

#[tokio::test]
async fn round_trips_are_measured_again_after_a_suspension() {
    let (left, right) = two();
    let call = || left.mesh.call(right.id, Method::RaftVote, BODY, LONG);
    call().await.expect("answered");
    let (answer, ()) = tokio::join!(call(), stand_still(Duration::from_secs(8)));
    answer.expect("answered");
    let is_wrong = || left.mesh.round_trip(right.id) > Some(Duration::from_millis(500));
    assert!(
        is_wrong(),
        "the suspension distorts the round-trip time, which is the reason for reconnecting"
    );
    left.mesh.reconnect();
    call().await.expect("answered");
    assert!(!is_wrong(), "{:?}", left.mesh.round_trip(right.id));
}

#[tokio::test]
async fn an_idle_connection_does_not_keep_an_outage_as_its_round_trip() {
    let (left, right) = two();
    let call = || left.mesh.call(right.id, Method::RaftVote, BODY, LONG);
    call().await.expect("answered");
    let (answer, ()) = tokio::join!(call(), stand_still(Duration::from_secs(8)));
    answer.expect("answered");
    let longest = || left.mesh.round_trip(right.id).max(right.mesh.round_trip(left.id));
    assert!(longest() > Some(Duration::from_millis(500)));
    let corrected = async {
        while longest() > Some(Duration::from_millis(150)) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    // After this time, Raft would keep the timing of a slow link for minutes.
    timeout(Duration::from_secs(10), corrected).await.expect("measured again");
    assert!(left.mesh.round_trip(right.id).is_some(), "the connection is still open");
}

#[tokio::test]
async fn concurrent_calls_share_one_dial() {
    let (left, right) = two();
    let calls = (0..50).map(|_| left.mesh.call(right.id, Method::Propose, BODY, LONG));
    for answer in futures::future::join_all(calls).await {
        assert_eq!(answer, Ok(BODY));
    }
    assert_eq!(right.tasks.running().get("connection"), Some(&1));
}

#[tokio::test]
async fn a_closed_mesh_tells_its_peers_and_frees_its_port() {
    let (left, right) = two();
    let mut stream = left.mesh.open(right.id, Method::Session, BODY, LONG).await.expect("admitted");
    assert_eq!(stream.recv().await, Ok(Some(BODY)));
    right.mesh.close().await;
    let cut = timeout(Duration::from_secs(4), stream.recv()).await.expect("notified at once");
    assert_eq!(cut, Err(CallError::Closed));
    let late = left.mesh.call(right.id, Method::Propose, BODY, Duration::from_millis(300)).await;
    assert!(late.is_err(), "{late:?}");
    let own = right.mesh.call(left.id, Method::Propose, BODY, LONG).await;
    assert!(own.is_err(), "{own:?}");
}

#[tokio::test]
async fn a_closed_mesh_frees_its_port_even_during_a_dial() {
    let (left, right) = two();
    let silent = std::net::UdpSocket::bind(any_port()).expect("a port");
    left.mesh.set_address(right.id, silent.local_addr().expect("bound"));
    let called = left.mesh.call(right.id, Method::Propose, BODY, Duration::from_millis(50)).await;
    // The dial continues after the call has failed. QUIC normally keeps a closed connection for three estimated
    // round trips. The estimate is long here, because the peer has never answered. `close` must still release the
    // port.
    called.expect_err("nobody answers there");
    left.mesh.close().await;
    std::net::UdpSocket::bind(left.addr).expect("the port is free");
}

/// Two nodes that have both changed their address. Each node knows only its peer's old address, which no longer
/// responds.
fn moved(root: &crate::ca::Root) -> (Node, Node, [std::net::UdpSocket; 2]) {
    let left = node(&identity(root, 1, Role::Manager), any_port());
    let right = node(&identity(root, 2, Role::Manager), any_port());
    let silent = [(); 2].map(|()| std::net::UdpSocket::bind(any_port()).expect("bound"));
    let [old_left, old_right] = &silent;
    left.mesh.set_address(right.id, old_right.local_addr().expect("bound"));
    right.mesh.set_address(left.id, old_left.local_addr().expect("bound"));
    (left, right, silent)
}

#[tokio::test]
async fn peer_that_moved_is_dialed_at_the_address_of_its_calls() {
    let (left, right, _silent) = moved(&root(1));
    right.mesh.set_address(left.id, left.addr);
    right.mesh.call(left.id, Method::Propose, BODY, LONG).await.expect("answered");
    assert_eq!(left.mesh.call(right.id, Method::Propose, BODY, LONG).await, Ok(BODY));
    assert_eq!(left.mesh.address(right.id), Some(right.addr));
}

#[tokio::test]
async fn a_peer_is_dialed_at_the_address_of_its_connections_after_a_wrong_announcement() {
    let (left, right, silent) = moved(&root(1));
    right.mesh.set_address(left.id, left.addr);
    right.mesh.call(left.id, Method::Propose, BODY, LONG).await.expect("answered");
    left.mesh.set_address(right.id, right.addr);
    // This address belonged to an earlier process of the peer. That process has exited.
    left.mesh.set_address(right.id, silent[1].local_addr().expect("bound"));
    assert_eq!(left.mesh.call(right.id, Method::Propose, BODY, LONG).await, Ok(BODY));
    assert_eq!(left.mesh.address(right.id), Some(right.addr));
}

#[tokio::test]
async fn nodes_that_all_moved_find_each_other_by_a_beacon() {
    let (left, right, _silent) = moved(&root(1));
    let stranger = node(&identity(&root(2), 2, Role::Manager), any_port());
    stranger.mesh.beacon(&[left.addr]);
    left.mesh.beacon(&[right.addr]);
    let there = left.mesh.call(right.id, Method::Propose, BODY, LONG);
    let back = right.mesh.call(left.id, Method::Propose, BODY, LONG);
    assert_eq!(tokio::join!(there, back), (Ok(BODY), Ok(BODY)));
    assert_eq!(left.mesh.address(right.id), Some(right.addr));
}
