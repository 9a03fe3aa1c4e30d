//! Accepts connections: limits handshakes, admits peers, then runs a task per stream.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::FutureExt as _;
use quinn::{Connection, Incoming, VarInt};
use tokio::sync::Semaphore;
use tokio::task::coop::consume_budget;
use tokio::time::timeout;

use super::admit::{Guest, admit};
use super::budget::Budget;
use super::envelope::Opener;
use super::framed::FrameReader;
use super::hello::Hello;
use super::serve::{current_peer, serve_stream};
use super::shared::Shared;
use super::window::Window;
use super::{beats, codes, epochs, limits, relay};
use crate::frame;
use crate::rpc::Lane;
use crate::transport::deliver;

/// Accepts connections until the mesh closes.
pub(crate) async fn run(shared: Arc<Shared>) {
    let handshakes = Arc::new(AtomicUsize::new(0));
    let strangers = Arc::new(Semaphore::new(limits::STRANGERS));
    loop {
        let incoming = tokio::select! {
            () = shared.closing.cancelled() => return,
            incoming = shared.endpoint.accept() => incoming,
        };
        let Some(incoming) = incoming else { return };
        let Some(incoming) = screen(incoming, handshakes.load(Ordering::Relaxed)) else { continue };
        let pending = Pending::new(handshakes.clone());
        let (shared_too, strangers) = (shared.clone(), strangers.clone());
        shared.tasks.spawn("connection", async move {
            accept(shared_too, strangers, incoming, pending).await;
        });
    }
}

/// Decides on the first packet of a connection: accepts it, refuses it, or asks the sender to validate its
/// address. `handshakes` is the number of pending handshakes.
fn screen(incoming: Incoming, handshakes: usize) -> Option<Incoming> {
    if handshakes >= limits::HANDSHAKES {
        incoming.refuse();
        return None;
    }
    if handshakes >= limits::HANDSHAKES_UNPROVEN && !incoming.remote_address_validated() {
        // `retry` cannot fail here, because it fails only for an address that is already validated. Even a failure
        // would only drop the packet.
        drop(incoming.retry());
        return None;
    }
    Some(incoming)
}

/// A guard that counts a handshake as pending until the guard is dropped.
struct Pending(Arc<AtomicUsize>);

impl Pending {
    fn new(count: Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

async fn accept(
    shared: Arc<Shared>,
    strangers: Arc<Semaphore>,
    incoming: Incoming,
    pending: Pending,
) {
    let connection = match timeout(limits::HANDSHAKE_DEADLINE, incoming).await {
        Ok(Ok(connection)) => connection,
        Ok(Err(error)) => return tracing::debug!(%error, "incoming handshake failed"),
        Err(_elapsed) => return tracing::debug!("incoming handshake took too long"),
    };
    let (lane, guest) = match admit(&shared, &connection) {
        Ok(admitted) => admitted,
        Err(rejection) => {
            let (peer, reason) =
                (shared.switch.origin(connection.remote_address()), &rejection.reason);
            tracing::info!(%peer, reason, "connection not admitted");
            return rejection.close(&connection);
        }
    };
    drop(pending);
    match guest {
        Guest::Stranger => {
            let Ok(_permit) = strangers.try_acquire() else {
                return connection.close(codes::TOO_MANY, b"too many nodes are joining: try again");
            };
            let budget = Budget::new(limits::STRANGER_BYTES);
            let serving = serve(&shared, &connection, lane, guest, budget);
            if timeout(limits::STRANGER_LIFETIME, serving).await.is_err() {
                connection.close(codes::DONE, b"");
            }
        }
        Guest::Node { id: node, .. } => {
            let _voucher = shared.switch.vouch(connection.remote_address());
            let budget = shared.inbound.add(node, lane, connection.clone());
            shared.seen(node, connection.remote_address());
            serve(&shared, &connection, lane, guest, budget).await;
            shared.inbound.remove(node, &connection);
            if let Some(error) = connection.close_reason() {
                epochs::heed(&shared, node, &connection, &error);
            }
        }
    }
}

/// Sends a [`Hello`], which tells the peer that it was admitted. Then serves streams and datagrams until the
/// connection or the mesh closes.
async fn serve(
    shared: &Arc<Shared>,
    connection: &Connection,
    lane: Lane,
    guest: Guest,
    budget: Budget,
) {
    if guest != Guest::Stranger {
        connection.set_receive_window(VarInt::from_u32(limits::CONNECTION_WINDOW));
        connection.set_max_concurrent_bi_streams(VarInt::from_u32(limits::streams(lane)));
    }
    let channel = limits::has_beats(lane).then(|| shared.channels.open(connection)).flatten();
    let mut bare = std::pin::pin!(beats::serve(shared, (connection, lane, guest), channel));
    let epoch = shared.members.epoch();
    let hello = frame::encode(&Hello {
        observed: shared.switch.origin(connection.remote_address()),
        epoch,
    });
    let Ok(mut first_stream) = connection.open_uni().await else { return };
    if first_stream.write_chunk(hello).await.is_err() {
        return;
    }
    drop(first_stream);
    // An older peer allows no second stream.
    if let Some(own) = shared.directory.reach.get().and_then(|it| it.own.as_ref())
        && guest != Guest::Stranger
        && let Some(Ok(mut stream)) = connection.open_uni().now_or_never()
    {
        stream.write_chunk(frame::encode(own)).await.ok();
    }
    let mut envelopes = Opener::default();
    let has_datagrams = matches!(lane, Lane::Gossip | Lane::Overlay | Lane::Relay);
    let window = (lane == Lane::Proxy).then(|| Window::new(connection.clone(), budget.clone()));
    loop {
        tokio::select! {
            () = shared.closing.cancelled() => return,
            () = &mut bare => return,
            stream = connection.accept_bi() => {
                let Ok((to, from)) = stream else { return };
                let reader = FrameReader::within(from, budget.clone(), window.clone());
                let caller = (connection.clone(), lane, guest);
                let serving = serve_stream(shared.clone(), caller, to, reader);
                shared.tasks.spawn("stream", serving);
            }
            datagram = connection.read_datagram(), if has_datagrams => {
                let Ok(payload) = datagram else { return };
                let Ok((status, Some(peer))) = current_peer(shared, connection, guest) else { return };
                if status.may_send_datagrams(lane) && !payload.is_empty() {
                    if lane != Lane::Relay {
                        deliver(&*shared.handler, lane, peer, payload);
                    } else if let Some((label, payload)) = envelopes.open(payload) {
                        relay::receive(shared, peer.node_id, label, payload);
                    }
                }
                // quinn never yields while datagrams wait, so a steady flow would keep other tasks waiting.
                consume_budget().await;
            }
        }
    }
}
