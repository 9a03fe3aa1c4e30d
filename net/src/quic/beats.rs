//! Carries the periodic messages of Raft and gossip in [bare packets](super::bare) while all is well.
//!
//! QUIC takes over at the first sign of trouble, because it repeats lost packets, measures the round trip, follows
//! addresses and notices restarts. It also carries everything to a peer that does not answer bare packets.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quinn::Connection;
use quinn::udp::Transmit;
use swarm_model::id::NodeId;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::admit::Guest;
use super::bare::{Channel, Kind, Opened, Packet};
use super::limits;
use super::serve::current_peer;
use super::shared::Shared;
use crate::rpc::{self, Lane, Method, admission};
use crate::transport::Caller;
use crate::tunnel::switch::Way;

/// Bare packets have no congestion control, so they stay small.
const BODY_MAX: usize = 256;
/// The wait for an answer, besides two round trips.
const PATIENCE: Duration = Duration::from_millis(50);

/// Sends `payload` as a datagram of gossip. Returns false if QUIC has to send it.
pub(super) fn datagram(shared: &Shared, to: NodeId, payload: &[u8]) -> bool {
    usable(shared, to, Lane::Gossip, payload).is_some_and(|(connection, channel)| {
        send(shared, &connection, &channel.seal(Kind::Datagram, payload, None))
    })
}

/// Calls [`Method::RaftHeartbeat`]. Returns `None` if QUIC has to make the call, which is safe to repeat.
pub(super) async fn heartbeat(shared: &Shared, to: NodeId, body: &[u8]) -> Option<Bytes> {
    let (connection, channel) = usable(shared, to, Lane::Raft, body)?;
    let (caller, answer) = oneshot::channel();
    if send(shared, &connection, &channel.seal(Kind::Heartbeat, body, Some(caller)))
        && let Ok(Ok(answer)) = timeout(PATIENCE + 2 * connection.rtt(), answer).await
    {
        return Some(answer);
    }
    channel.suspend();
    None
}

fn usable(
    shared: &Shared,
    to: NodeId,
    lane: Lane,
    body: &[u8],
) -> Option<(Connection, Arc<Channel>)> {
    let link = shared.pool.known(to, lane)?;
    let (connection, channel) = (link.live()?, link.channel().upgrade()?);
    let is_direct = Way::of(connection.remote_address()) == Way::Udp;
    if !is_direct || connection.rtt() > limits::NEAR || body.len() > BODY_MAX {
        return None;
    }
    if !channel.is_proven() {
        send(shared, &connection, &channel.trial()?);
        return None;
    }
    Some((connection, channel))
}

/// The destination is always the connection's address, and never the unverified source of a packet.
fn send(shared: &Shared, connection: &Connection, contents: &[u8]) -> bool {
    let (destination, src_ip) = (connection.remote_address(), connection.local_ip());
    let transmit = Transmit { destination, ecn: None, contents, segment_size: None, src_ip };
    shared.socket.upgrade().is_some_and(|socket| socket.try_send(&transmit).is_ok())
}

/// Serves the bare packets of an accepted connection, with the same checks as its streams and datagrams.
pub(super) async fn serve(
    shared: &Shared,
    (connection, lane, guest): (&Connection, Lane, Guest),
    opened: Option<Opened>,
) {
    let Some((channel, mut requests)) = opened else { return std::future::pending().await };
    let method = Method::RaftHeartbeat;
    while let Some(Packet { counter, kind, body }) = requests.recv().await {
        let Ok((status, Some(peer))) = current_peer(shared, connection, guest) else { return };
        match kind {
            Kind::Trial => {
                send(shared, connection, &channel.seal(Kind::Proof, &[], None));
            }
            Kind::Datagram if lane == Lane::Gossip && status.may_send_datagrams(lane) => {
                shared.handler.datagram(peer, body);
            }
            Kind::Heartbeat
                if admission::authorise(method, rpc::Kind::Unary, lane, status).is_ok() =>
            {
                let call = shared.handler.call(Caller::Node(peer), method, body);
                // The caller learns of a refusal when it repeats the call over QUIC.
                if let Ok(Ok(answer)) = timeout(limits::REQUEST_DEADLINE, call).await {
                    let answer = [&counter.to_be_bytes()[..], &answer[..]].concat();
                    send(shared, connection, &channel.seal(Kind::Answer, &answer, None));
                }
            }
            Kind::Datagram | Kind::Heartbeat | Kind::Proof | Kind::Answer => {}
        }
    }
}
