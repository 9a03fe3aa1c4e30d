//! Heartbeats and beats in bare packets, and their return to QUIC.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{sleep, timeout};

use super::{Node, two};
use crate::conformance::LONG;
use crate::rpc::{Lane, Method};
use crate::transport::{CallError, Membership, Transport};

async fn heartbeat(from: &Node, to: &Node, body: &'static str) -> Result<Bytes, CallError> {
    from.mesh.call(to.id, Method::RaftHeartbeat, body.into(), LONG).await
}

/// The number of frames with data that QUIC has sent on `lane`.
fn frames(from: &Node, to: &Node, lane: Lane) -> Option<u64> {
    let sent = from.mesh.shared.pool.known(to.id, lane)?.live()?.stats().frame_tx;
    Some(sent.stream + sent.datagram)
}

/// Two nodes between which a heartbeat and a beat have passed without QUIC.
async fn quiet() -> (Node, Node) {
    let (left, mut right) = two();
    let exchange = async {
        loop {
            let before = [Lane::Raft, Lane::Gossip].map(|lane| frames(&left, &right, lane));
            assert_eq!(heartbeat(&left, &right, "one").await, Ok("one".into()));
            left.mesh.beat(right.id, "two".into()).expect("sent");
            let (peer, payload) = right.datagrams.recv().await.expect("open");
            assert_eq!((peer.node_id, &payload[..]), (left.id, &b"two"[..]));
            if before == [Lane::Raft, Lane::Gossip].map(|lane| frames(&left, &right, lane)) {
                return;
            }
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(3 * LONG, exchange).await.expect("bare packets take over");
    (left, right)
}

#[tokio::test]
async fn a_heartbeat_without_a_bare_answer_is_repeated_over_quic() {
    let (left, right) = quiet().await;
    assert!(matches!(heartbeat(&left, &right, "refuse").await, Err(CallError::Refused(_))));
    let before = frames(&left, &right, Lane::Raft);
    assert_eq!(heartbeat(&left, &right, "next").await, Ok("next".into()));
    assert!(frames(&left, &right, Lane::Raft) > before, "QUIC keeps the traffic for a while");
}

#[tokio::test]
async fn bare_packets_of_a_removed_node_are_not_served() {
    let (left, right) = quiet().await;
    right.members.set(left.id, Membership::Removed);
    left.mesh.beat(right.id, "late".into()).expect("sent");
    assert!(heartbeat(&left, &right, "late").await.is_err());
    assert!(right.datagrams.is_empty());
}
