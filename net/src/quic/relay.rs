//! Relays: a member passes on the QUIC packets of two members that cannot dial each other.
//!
//! A relay forwards one hop, and can neither read nor forge the packets. Nothing here runs until a dial gets no
//! answer. See docs/design/paths.md.

use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use quinn::Connection;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use tokio::time::{Instant, sleep, timeout};

use super::envelope::{self, Label, PING, PONG};
use super::route::{LIKELY, LIKELY_FOR_METERED, Pace, Route, SEARCH_PAUSE};
use super::shared::Shared;
use crate::rpc::Lane;
use crate::transport::{Membership, Path};
use crate::tunnel::queue::FairQueue;
use crate::tunnel::switch::Way;

/// A route ends after this time without use. It is longer than the idle timeout of any connection.
const IDLE: Duration = Duration::from_secs(120);
/// A relay can name senders that do not exist.
const ROUTES_MAX: usize = 4096;
/// Below the 30 s after which many NATs forget a UDP flow.
const KEEP_ALIVE: Duration = Duration::from_secs(20);
/// The shortest time between two warnings of a flood.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// The route to `peer`; creates it if necessary.
fn route(shared: &Arc<Shared>, peer: NodeId) -> Option<Arc<Route>> {
    let mut routes = shared.routes.lock();
    if let Some(route) = routes.get(&peer) {
        return Some(route.clone());
    }
    if peer == shared.me || routes.len() >= ROUTES_MAX && shared.addresses.of(peer).is_none() {
        return None;
    }
    let pipe = shared.switch.pipe(Way::Relay, &format!("node {peer}"), None);
    let route =
        Arc::new(Route { peer, pipe, found: Default::default(), choice: Default::default() });
    routes.insert(peer, route.clone());
    shared.tasks.spawn("relayed route", run(shared.clone(), route.clone()));
    Some(route)
}

/// Sends the endpoint's packets for the peer to the relays.
async fn run(shared: Arc<Shared>, route: Arc<Route>) {
    let next = || timeout(IDLE, route.pipe.outlet.queue.pop());
    while let Some(next) = shared.closing.run_until_cancelled(next()).await {
        if let Ok(packet) = next {
            let pace = Pace::of(shared.is_metered(route.peer));
            let relays = route.choice().send(Instant::now(), pace);
            relays.into_iter().for_each(|relay| send(&shared, relay, route.peer, &packet));
            search(&shared, &route, true);
        } else if route.choice().searched.is_none_or(|at| at.elapsed() >= IDLE) {
            break;
        }
    }
    shared.routes.lock().remove(&route.peer);
}

fn send(shared: &Arc<Shared>, relay: NodeId, peer: NodeId, payload: &[u8]) {
    let label = if relay == peer { Label::From(shared.me) } else { Label::To(peer) };
    enqueue(shared, relay, shared.me, envelope::seal(label, payload));
}

fn enqueue(shared: &Arc<Shared>, next: NodeId, sender: NodeId, envelope: Bytes) {
    let link = shared.pool.link(next, Lane::Relay);
    match link.live() {
        Some(connection) => link.sending(&connection),
        // QUIC would take a packet's wait for the dial for the round trip, so only pings and pongs wait.
        None if link.start(shared).is_err() || envelope.len() > envelope::HEAD + 1 => return,
        None => {}
    }
    if link.envelopes.push(sender.raw(), envelope, envelope::HEAD) || sender == shared.me {
        return;
    }
    let mut warned = shared.routes.warned.lock().unwrap_or_else(PoisonError::into_inner);
    if warned.is_none_or(|at| at.elapsed() >= WARNING_PAUSE) {
        *warned = Some(Instant::now());
        tracing::warn!(
            peer = %sender,
            to = %next,
            "a member sends more than this relay can pass on: dropping that member's excess packets"
        );
    }
}

/// Sends the envelopes of `queue` as fast as `connection` takes them. Never returns.
pub(super) async fn pump(queue: &FairQueue, connection: &Connection) {
    let mut counter = 0_u8;
    loop {
        let envelope = queue.pop().await;
        if connection.max_datagram_size().is_some_and(|most| envelope.len() <= most) {
            connection.send_datagram_wait(envelope).await.ok();
            continue;
        }
        counter = counter.wrapping_add(1);
        for half in envelope::halves(&envelope, counter) {
            connection.send_datagram_wait(half).await.ok();
        }
    }
}

/// Handles an envelope of the member `neighbour`.
pub(super) fn receive(shared: &Arc<Shared>, neighbour: NodeId, label: Label, payload: Bytes) {
    match label {
        Label::To(peer) => {
            let is_known = shared.addresses.of(peer).is_some() || shared.is_neighbour(peer);
            if is_known && peer != shared.me && shared.relays(shared.me) {
                enqueue(shared, peer, neighbour, envelope::seal(Label::From(neighbour), &payload));
            }
        }
        Label::From(peer) => {
            let Some(route) = route(shared, peer) else { return };
            let pace = Pace::of(shared.is_metered(peer));
            route.choice().heard(neighbour, payload == PONG, Instant::now(), pace);
            match &payload[..] {
                PING => send(shared, neighbour, peer, PONG),
                PONG => {}
                _ => return route.pipe.deliver(payload),
            }
            route.found.notify_waiters();
        }
    }
}

/// Pings the peer through some members, if a search is due.
fn search(shared: &Arc<Shared>, route: &Route, is_in_use: bool) {
    let (now, peer) = (Instant::now(), route.peer);
    let pace = Pace::of(shared.is_metered(peer));
    if !route.choice().is_search_due(now, pace) {
        return;
    }
    let mut candidates = candidates(shared);
    candidates.retain(|it| *it != peer);
    let likely =
        if shared.relays(shared.me) && !shared.relays(peer) { LIKELY_FOR_METERED } else { LIKELY };
    let mut asked = route.choice().search(now, &candidates, likely);
    // Streams stay on their relayed connection when a better way opens. They then need no third member.
    if is_in_use && shared.is_neighbour(peer) && !asked.contains(&peer) {
        asked.push(peer);
        route.choice().asked.push(peer);
    }
    asked.into_iter().for_each(|relay| send(shared, relay, peer, PING));
}

/// The members that may relay, the likeliest first. Nodes rank them alike, and so meet at the same relays.
fn candidates(shared: &Shared) -> Vec<NodeId> {
    let mut cached = shared.routes.candidates.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, all)) = cached.as_ref().filter(|it| it.0.elapsed() < SEARCH_PAUSE) {
        return all.clone();
    }
    let mut ranked = Vec::new();
    for (node, known) in shared.addresses.all() {
        let is_public = !shared.directory.hosts(node, Some(known.first)).is_empty();
        let is_worker = shared.members.membership(node) == Membership::Member(Role::Worker);
        let is_neighbour = shared.is_neighbour(node);
        let is_hidden = known.other.is_some()
            || shared.inbound.sources(node).iter().any(|it| Way::of(*it) == Way::Tcp);
        if node != shared.me && shared.relays(node) && (is_neighbour || is_public || !is_worker) {
            ranked.push((!is_neighbour, !is_public, is_hidden, is_worker, node));
        }
    }
    ranked.sort_unstable();
    cached.insert((Instant::now(), ranked.iter().map(|it| it.4).collect())).1.clone()
}

/// The virtual address of `peer`, if a relay has just reached it. Otherwise, searches for a relay.
pub(super) fn try_find(shared: &Arc<Shared>, peer: NodeId) -> Option<SocketAddr> {
    let route = route(shared, peer)?;
    if route.choice().is_fresh(Instant::now()) {
        return Some(route.pipe.address());
    }
    route.choice().lose();
    search(shared, &route, false);
    None
}

/// The additional silence of `peer` before a search, which costs up to nine handshakes, many with managers.
/// In a crowd, a silent peer is more likely busy or dead than hidden, unless one of the two is known to be behind
/// NAT, or a relay already reaches it. Gossip has other ways, and waits until a dead peer is declared down.
pub(super) fn patience(shared: &Shared, peer: NodeId, lane: Lane) -> Duration {
    let route = shared.routes.lock().get(&peer).cloned();
    let is_likely = shared.is_behind_nat.load(Ordering::Relaxed)
        || shared.addresses.of(peer).is_some_and(|it| it.other.is_some())
        || route.is_some_and(|it| it.choice().is_fresh(Instant::now()))
        || matches!(shared.path(peer), Some(Path::Relay(_)));
    match lane {
        _ if is_likely => Duration::ZERO,
        Lane::Gossip => shared.crowd() * 5,
        _ => shared.crowd(),
    }
}

/// Searches until a relay reaches `peer`, and returns its virtual address.
pub(super) async fn find(shared: &Arc<Shared>, peer: NodeId) -> Option<SocketAddr> {
    loop {
        let route = route(shared, peer)?;
        let found = route.found.notified();
        if let Some(addr) = try_find(shared, peer) {
            return Some(addr);
        }
        timeout(SEARCH_PAUSE, found).await.ok();
    }
}

/// Called with the address at which a peer sees this node. Behind NAT, the node keeps the way from its two
/// likeliest relays open: in a large cluster, gossip reaches each peer too rarely for that.
pub(super) fn observed_at(shared: &Arc<Shared>, observed: SocketAddr) {
    let is_foreign = |error: std::io::Error| error.kind() == std::io::ErrorKind::AddrNotAvailable;
    if !UdpSocket::bind((observed.ip().to_canonical(), 0)).is_err_and(is_foreign)
        || shared.is_behind_nat.swap(true, Ordering::Relaxed)
    {
        return;
    }
    let owned = shared.clone();
    shared.tasks.spawn("relay keep-alive", async move {
        while owned.closing.run_until_cancelled(sleep(KEEP_ALIVE)).await.is_some() {
            if owned.relays(owned.me) {
                for relay in candidates(&owned).into_iter().take(2) {
                    enqueue(&owned, relay, owned.me, Bytes::new());
                }
            }
        }
    });
}
