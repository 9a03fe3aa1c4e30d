//! Dials the connection of a [`Link`] when a caller needs it, and monitors the connection until it is lost. A link
//! holds this node's connection to one peer for one class of traffic (lane).
//!
//! At most one dial runs at a time, in its own task. Callers wait for the dial with their own deadlines, and the
//! dial continues if a caller gives up. The back-off between failed dials grows.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::pending;
use quinn::{Connection, ConnectionError, SendDatagramError};
use swarm_model::node::Role;
use tokio::time::{Instant, sleep, sleep_until};

use super::hello::Hello;
use super::link::{Link, Phase, Step};
use super::shared::Shared;
use super::{codes, epochs, limits, relay};
use crate::ca::server_name;
use crate::rpc::Lane;
use crate::transport::{CallError, Membership};
use crate::tunnel::switch::Way;
use crate::{frame, tick};

fn stream_frames(connection: &Connection) -> u64 {
    let stats = connection.stats();
    stats.frame_tx.stream + stats.frame_rx.stream
}

impl Link {
    /// Returns the connection. If there is no connection, waits until any back-off has ended and a dial has
    /// finished. Fails if that dial fails.
    pub(crate) async fn connection(
        self: &Arc<Self>,
        shared: &Arc<Shared>,
    ) -> Result<Connection, CallError> {
        let mut changes = self.state.subscribe();
        let mut joined = None;
        loop {
            match self.step(&mut changes, &mut joined) {
                Step::Take(connection) => return Ok(connection),
                Step::Fail(fault) => return Err(fault),
                Step::Dial => self.start(shared)?,
                Step::WaitUntil(at) => tokio::select! {
                    () = sleep_until(at) => {}
                    changed = changes.changed() => changed.map_err(|_gone| CallError::Closed)?,
                },
                Step::Wait => changes.changed().await.map_err(|_gone| CallError::Closed)?,
            }
        }
    }

    /// Sends a datagram. If there is no connection, starts a dial and sends the datagram once the dial has
    /// succeeded.
    pub(crate) fn datagram(
        self: &Arc<Self>,
        shared: &Arc<Shared>,
        payload: Bytes,
    ) -> Result<(), CallError> {
        let Some(connection) = self.live() else {
            self.start(shared)?;
            let mut queue = self.queue();
            if queue.len() >= limits::WAITING_DATAGRAMS {
                queue.pop_front();
            }
            queue.push_back(payload);
            return Ok(());
        };
        // The overlay lane has too many datagrams for this check, and its idle timeout is short.
        if self.lane == Lane::Gossip {
            self.sending(&connection);
        }
        let size = payload.len();
        match connection.send_datagram(payload) {
            Ok(()) => Ok(()),
            Err(SendDatagramError::TooLarge) => {
                let limit = connection.max_datagram_size().unwrap_or(0);
                Err(CallError::TooLarge { size, limit })
            }
            Err(error) => Err(self.unreachable(&error.to_string())),
        }
    }

    /// Starts a dial, unless one is running, there is a connection, or the back-off has not ended.
    ///
    /// # Errors
    /// When a dial is pointless: no address, the node was removed, or the mesh is closing.
    pub(super) fn start(self: &Arc<Self>, shared: &Arc<Shared>) -> Result<(), CallError> {
        if shared.closing.is_cancelled() {
            return Err(CallError::Closed);
        }
        if self.removed(shared) {
            return Err(CallError::PeerRemoved { node: self.node });
        }
        if shared.addresses.of(self.node).is_none() && shared.inbound.nearest(self.node).is_none() {
            return Err(CallError::UnknownAddress { node: self.node });
        }
        let started = self.state.send_if_modified(|state| {
            let due = matches!(&state.phase,
                Phase::Down { retry_at, .. } if *retry_at <= Instant::now());
            if due {
                state.phase = Phase::Dialing { since: Instant::now() };
                state.attempt += 1;
            }
            due
        });
        if started {
            let (link, shared_too) = (self.clone(), shared.clone());
            shared.tasks.spawn("dial", async move { link.run(shared_too).await });
        }
        Ok(())
    }

    /// Dials, then watches the connection until it is lost or replaced.
    async fn run(self: Arc<Self>, shared: Arc<Shared>) {
        let dialed = loop {
            tokio::select! {
                biased;
                () = shared.closing.cancelled() => return self.down(CallError::Closed, false),
                () = self.again.notified() => {
                    self.state.send_modify(|state| {
                        state.phase = Phase::Dialing { since: Instant::now() };
                    });
                }
                dialed = self.dial(&shared, Way::Relay) => break dialed,
            }
        };
        let mut connection = match dialed {
            Ok(connection) if self.removed(&shared) => {
                connection.close(codes::REMOVED, &epochs::removal(&shared));
                return self.down(CallError::PeerRemoved { node: self.node }, false);
            }
            Ok(connection) => connection,
            Err(fault) => return self.down(fault, shared.is_metered(self.node)),
        };
        self.state.send_modify(|state| {
            state.phase = Phase::Live(connection.clone());
            state.failures = 0;
        });
        let waiting = std::mem::take(&mut *self.queue());
        for payload in waiting {
            if let Err(error) = connection.send_datagram(payload) {
                tracing::debug!(peer = %self.node, %error, "waiting datagram dropped");
            }
        }
        while let Some(successor) = self.monitor(&shared, &connection).await {
            connection = successor;
        }
    }

    /// Waits until the link no longer holds `connection`. Returns the successor if this task has dialed one.
    async fn monitor(&self, shared: &Arc<Shared>, connection: &Connection) -> Option<Connection> {
        let mut changes = self.state.subscribe();
        let opened = limits::has_beats(self.lane).then(|| shared.channels.open(connection));
        let channel = opened.flatten().map(|(channel, _no_requests)| channel);
        *self.channel() = channel.as_ref().map(Arc::downgrade).unwrap_or_default();
        let replaced = changes.wait_for(|state| !state.holds(connection));
        tokio::select! {
            error = connection.closed() => {
                tracing::debug!(peer = %self.node, lane = ?self.lane, %error, "connection lost");
                shared.note_close(self.node, &error);
                self.lost(connection);
                None
            }
            _ = replaced => None,
            () = self.attend(shared, connection) => {
                self.lost(connection);
                None
            }
            better = self.better(shared, connection) => {
                self.replace(connection, &better).then_some(better)
            }
            successor = self.successor(shared, connection) => {
                self.replace(connection, &successor).then_some(successor)
            }
        }
    }

    /// Dials again when the peer stops answering on `connection`, and a dial is likely to succeed:
    ///
    /// - The peer's own connections come from another address. This happens if a router changes its address
    ///   translation (NAT): the peer announces nothing, and QUIC only follows the address of the dialing side.
    /// - The peer has made a new connection meanwhile, as after a restart. It would reset `connection` at the next
    ///   packet, but after a long silence, QUIC may wait for half a minute before it sends one.
    /// - The peer has a name or a TCP port, or a relay reaches it.
    ///
    /// `connection` stays in use during the dial: it may still deliver datagrams on a lossy or one-way link.
    async fn successor(&self, shared: &Arc<Shared>, connection: &Connection) -> Connection {
        loop {
            self.overdue.notified().await;
            let addr = connection.remote_address();
            let has_moved = shared.inbound.sources(self.node).iter().any(|source| *source != addr);
            let received = connection.stats().udp_rx.bytes;
            let is_back = self.unanswered().received_at_visit.take() == Some(received);
            let has_detour = || {
                let silence = self.unanswered().silence(Instant::now());
                !shared.directory.hosts(self.node, Some(addr)).is_empty()
                    || self.lane != Lane::Relay
                        && silence >= relay::patience(shared, self.node, self.lane)
                        && relay::try_find(shared, self.node).is_some()
            };
            if !has_moved && !is_back && !has_detour() {
                continue;
            }
            tracing::debug!(peer = %self.node, %addr, "connection silent: dialing again");
            if let Ok(successor) = self.dial(shared, Way::Relay).await {
                return successor;
            }
            sleep(limits::BACK_OFF.1).await;
        }
    }

    /// Does the work of a live connection. Returns if the connection is no longer used.
    async fn attend(&self, shared: &Shared, connection: &Connection) {
        let contact = async {
            let mut stream = connection.accept_uni().await.ok()?;
            let bytes = stream.read_to_end(limits::CONTACT_SIZE).await.ok()?;
            frame::decode(&bytes).ok().map(|it| shared.directory.learn(self.node, it))
        };
        let work = async {
            match self.lane {
                Lane::Relay => relay::pump(&self.envelopes, connection).await,
                Lane::Rpc | Lane::Raft | Lane::Proxy if shared.is_metered(self.node) => {
                    let mut before = None;
                    while before.replace(stream_frames(connection)) != before {
                        sleep(limits::METERED_UNUSED).await;
                    }
                }
                Lane::Rpc | Lane::Raft | Lane::Gossip if !shared.is_metered(self.node) => {
                    self.disuse(shared, connection).await;
                }
                _ => pending().await,
            }
        };
        tokio::select! {
            () = work => {}
            () = contact.then(|_| pending()) => {}
        }
    }

    /// Waits until `connection` is not worth its keep-alives. A node that may vote keeps its connections on the
    /// raft lane, so that an election needs no handshake.
    async fn disuse(&self, shared: &Shared, connection: &Connection) {
        if self.lane == Lane::Gossip {
            return pending().await;
        }
        let (mut known, mut used_at) = (0, Instant::now());
        while used_at.elapsed() < limits::UNUSED {
            tick::sleep(limits::UNUSED_CHECK).await;
            let is_worker =
                shared.members.membership(shared.me) == Membership::Member(Role::Worker);
            let is_needed =
                Arc::strong_count(&self.streams) > 1 || self.lane == Lane::Raft && !is_worker;
            let frames = stream_frames(connection);
            if is_needed || frames != known {
                (known, used_at) = (frames, Instant::now());
            }
        }
    }

    pub(super) async fn dial_at(
        &self,
        shared: &Arc<Shared>,
        addr: SocketAddr,
    ) -> Result<Connection, CallError> {
        let mut config = shared.dial_config(self.lane);
        if shared.is_metered(self.node) {
            config.transport_config(limits::dialing(self.lane, true));
        }
        let dialed = shared
            .endpoint
            .connect_with(config, addr, &server_name(self.node))
            .map_err(|error| self.unreachable(&error.to_string()))?
            .await;
        if dialed.as_ref().is_err_and(codes::found_expired) {
            epochs::tell_expired(shared, self.node, addr).await;
        }
        let connection = dialed.map_err(|error| {
            shared.note_close(self.node, &error);
            self.dial_fault(&error)
        })?;
        self.state.send_modify(|state| state.round_trip = Some(connection.rtt()));
        let heed = |error: &ConnectionError| {
            epochs::heed(shared, self.node, &connection, error);
            self.dial_fault(error)
        };
        let mut first_stream = connection.accept_uni().await.map_err(|error| heed(&error))?;
        let hello = first_stream.read_to_end(limits::HELLO_SIZE).await.map_err(|error| {
            let lost = connection.close_reason();
            lost.map_or_else(|| self.unreachable(&error.to_string()), |why| heed(&why))
        })?;
        let Hello { observed, epoch } = frame::decode(&hello)?;
        epochs::compare(shared, self.node, &connection, epoch)
            .map_err(|reason| self.unreachable(&reason))?;
        tracing::debug!(peer = %self.node, lane = ?self.lane, %addr, %observed, "connected");
        if Way::of(addr) == Way::Udp {
            shared.addresses.answered(self.node, addr);
        }
        relay::observed_at(shared, observed);
        shared.members.accepted_by(self.node);
        Ok(connection)
    }

    fn removed(&self, shared: &Shared) -> bool {
        shared.members.membership(self.node) == Membership::Removed
    }

    fn dial_fault(&self, error: &ConnectionError) -> CallError {
        match error {
            ConnectionError::ApplicationClosed(close) if close.error_code == codes::REMOVED => {
                codes::connection_fault(error)
            }
            error if codes::found_other_key(error) => CallError::Impostor { node: self.node },
            error if codes::says_other_key(error) => self.unreachable(
                "the peer has recorded a different key for this node: export this node's volumes, \
                 run `swarm leave --force` here, which deletes them, then join again",
            ),
            other => self.unreachable(&other.to_string()),
        }
    }
}
