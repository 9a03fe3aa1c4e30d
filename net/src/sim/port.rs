//! One node's end of the simulated network: the [`Transport`] that the node uses for its calls.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_model::epoch::Encounter;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::units::Timestamp;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Duration, Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use super::connection::Path;
use super::fabric::Fabric;
use super::pump::{WINDOW, pump};
use super::state::{Slot, State};
use crate::Error;
use crate::address_book::{AddressBook, NodeAddresses};
use crate::allowance;
use crate::rpc::admission::{CallerStatus, admit, authorise};
use crate::rpc::{Kind, Lane, Method, Refusal, RefusalCode};
use crate::transport::{
    CallError, Caller, Foreign, Membership, MessageReceiver, MessageSender, MessageStream, Peer,
    Transport, deliver, other_epoch,
};

/// The largest datagram: the size that QUIC can send before it has measured the path.
pub(crate) const MAX_DATAGRAM: usize = 1162;

/// Time limit for sending this node's epoch to another node.
const DIAL_DEADLINE: Duration = Duration::from_secs(3);

/// One node's transport.
#[derive(Clone)]
pub(super) struct Port {
    inner: Arc<Inner>,
}

struct Inner {
    fabric: Fabric,
    me: NodeId,
    life: CancellationToken,
    addresses: Arc<AddressBook>,
}

/// A request to a peer.
struct Ask {
    to: NodeId,
    method: Method,
    body: Bytes,
    deadline: Duration,
}

/// An open connection, its peer, and this node's identity and rights on it.
struct Line {
    path: Path,
    slot: Slot,
    from: Peer,
    status: CallerStatus,
}

impl Port {
    pub(super) fn new(
        fabric: Fabric,
        me: NodeId,
        addresses: Arc<AddressBook>,
        life: CancellationToken,
    ) -> Self {
        Self { inner: Arc::new(Inner { fabric, me, life, addresses }) }
    }
}

impl Inner {
    fn address(&self, node: NodeId) -> Option<SocketAddr> {
        self.addresses.of(node).map(|known| known.first)
    }

    fn round_trip(&self, node: NodeId) -> Duration {
        let state = self.fabric.state();
        state.link(self.me, node).mean() + state.link(node, self.me).mean()
    }

    /// Adds the share of the link to `node` to a caller's `deadline`.
    fn extend(&self, deadline: Duration, node: NodeId) -> Duration {
        deadline + allowance::for_exchange(Some(self.round_trip(node)))
    }

    /// Returns the peer, and this node's identity and rights as the peer sees them. The peer must be running at a
    /// known address. Does not wait.
    fn find(&self, to: NodeId) -> Result<(Slot, Peer, CallerStatus), CallError> {
        let NodeAddresses { first, other } =
            self.addresses.of(to).ok_or(CallError::UnknownAddress { node: to })?;
        let unreachable = |reason: String| CallError::Unreachable { node: to, reason };
        let state = self.fabric.state();
        let me = state.slots.get(&self.me).expect("a port's node stays registered");
        let is_peer = |addr: &SocketAddr| state.at(*addr).is_some_and(|(found, _)| found == to);
        let addr = other.filter(is_peer).unwrap_or(first);
        let (found, slot) =
            state.at(addr).ok_or_else(|| unreachable(format!("nobody listens at {addr}")))?;
        if found != to {
            return Err(unreachable(format!("{addr} belongs to node {found}")));
        }
        if let Some((node, at)) = self.expired(&state, me, to, slot) {
            return Err(unreachable(format!("the certificate of node {node} expired {at}")));
        }
        self.compare_epochs(&state, me, to, slot).map_err(unreachable)?;
        admit(&*me.members, to, slot.role, state.key(to)).map_err(|refusal| {
            match refusal.code {
                RefusalCode::Removed => CallError::PeerRemoved { node: to },
                _ => CallError::Impostor { node: to },
            }
        })?;
        let key = state.key(self.me);
        let status = admit(&*slot.members, self.me, me.role, key)?;
        self.addresses.answered(to, addr);
        slot.addresses.met(self.me, me.addr);
        me.members.accepted_by(to);
        let (role, certified, addr) = (status.role(), me.role, me.addr);
        let peer = Peer { node_id: self.me, role, certified, addr, key };
        Ok((slot.clone(), peer, status))
    }

    /// If one of the two nodes considers its peer's certificate expired, returns the certificate's owner and the
    /// expiry time. The node that refuses the certificate calls `Members::expired`. If the refused node is the
    /// caller, the caller also calls `Members::outdated`.
    fn expired(
        &self,
        state: &State,
        me: &Slot,
        to: NodeId,
        slot: &Slot,
    ) -> Option<(NodeId, Timestamp)> {
        if let Some(at) = state.expired(to, self.me) {
            me.members.expired(to, at);
            return Some((to, at));
        }
        let at = state.expired(self.me, to)?;
        slot.members.expired(self.me, at);
        me.members.outdated(to);
        Some((self.me, at))
    }

    /// Refuses calls between nodes of different epochs. Each recovery of a cluster begins a new epoch. The node in
    /// the older epoch learns the newer one.
    fn compare_epochs(
        &self,
        state: &State,
        me: &Slot,
        to: NodeId,
        slot: &Slot,
    ) -> Result<(), String> {
        let Some(theirs) = slot.members.epoch() else { return Ok(()) };
        let removed = |by: &Slot, node| by.members.membership(node) == Membership::Removed;
        let (here, there) = (self.me, to);
        let foreign = |node, role, epoch, left_out| Foreign {
            node,
            role,
            certificate: state.shown(node),
            epoch,
            left_out,
        };
        let Some(ours) = me.members.epoch().filter(|ours| *ours != theirs) else {
            if removed(slot, here) {
                me.members.met(foreign(there, slot.role, theirs, true));
            }
            return Ok(());
        };
        let left_out = removed(me, there);
        if theirs.meet(ours) != Encounter::Older || left_out {
            slot.members.met(foreign(here, me.role, ours, left_out));
        }
        let left_out = removed(slot, here);
        if ours.meet(theirs) != Encounter::Older || left_out {
            me.members.met(foreign(there, slot.role, theirs, left_out));
        }
        Err(other_epoch(ours, theirs))
    }

    /// Delivers a request to `to`, over an open connection or a new one; waits while the link is cut.
    async fn reach(&self, to: NodeId, lane: Lane, until: Instant) -> Result<Line, CallError> {
        let route = (self.me, to, lane);
        let path = |closed| Path { fabric: self.fabric.clone(), from: self.me, to, lane, closed };
        let existing = self.fabric.state().connection(route);
        if let Some(closed) = existing {
            // The connection of a dead peer stays open until it times out: the caller sees silence, not an error.
            let path = path(closed);
            let carried = timeout_at(until, path.carry()).await;
            if carried.map_err(|_elapsed| CallError::DeadlineExceeded)?.is_ok() {
                let (slot, from, status) = self.find(to)?;
                return Ok(Line { path, slot, from, status });
            }
        }
        let dialing = path(CancellationToken::new());
        let dialed = async {
            dialing.carry().await?;
            dialing.back().carry().await
        };
        let reason = || format!("no answer from {:?}", self.address(to));
        let silent = |_elapsed| CallError::Unreachable { node: to, reason: reason() };
        timeout_at(until, dialed).await.map_err(silent)??;
        let (slot, from, status) = self.find(to)?;
        let path = path(self.fabric.state().connect(route));
        Ok(Line { path, slot, from, status })
    }

    async fn call(&self, ask: Ask) -> Result<Bytes, CallError> {
        let until = Instant::now() + ask.deadline;
        let lane = ask.method.rule().lane;
        let line = self.reach(ask.to, lane, until).await?;
        authorise(ask.method, Kind::Unary, lane, line.status)?;
        if self.fabric.state().unknown.contains(&(ask.to, ask.method)) {
            line.path.back().carry().await?;
            return Err(Refusal::new(RefusalCode::UnknownMethod, "an older program").into());
        }
        timeout_at(until, self.exchange(line, ask))
            .await
            .map_err(|_elapsed| CallError::DeadlineExceeded)?
    }

    async fn exchange(&self, line: Line, ask: Ask) -> Result<Bytes, CallError> {
        let Line { path, slot, from, .. } = line;
        let (mut tell, told) = oneshot::channel();
        let serve = slot.handler.call(Caller::Node(from), ask.method, ask.body);
        let served = async move {
            timeout(ask.deadline, serve).await.unwrap_or_else(|_elapsed| {
                Err(Refusal::new(RefusalCode::TimedOut, "not answered by the caller's deadline"))
            })
        };
        self.fabric.tasks().spawn("sim call", async move {
            match slot.life.run_until_cancelled(served).await {
                Some(answer) => drop(tell.send(answer)),
                // A dead node neither answers nor closes the connection.
                None => tell.closed().await,
            }
        });
        let answer = tokio::select! {
            biased;
            () = path.closed.cancelled() => return Err(CallError::Closed),
            answer = told => answer.map_err(|_dropped| CallError::Closed)?,
        };
        path.back().carry().await?;
        Ok(answer?)
    }

    /// Makes a call as a node without a valid certificate. Such calls have their own connection, the join lane.
    async fn call_uncertified(
        &self,
        to: NodeId,
        method: Method,
        body: Bytes,
    ) -> Result<Bytes, CallError> {
        authorise(method, Kind::Unary, Lane::Join, CallerStatus::Anonymous)?;
        let NodeAddresses { first, other } =
            self.addresses.of(to).ok_or(CallError::UnknownAddress { node: to })?;
        let (found, own) = {
            let state = self.fabric.state();
            let mut found =
                [Some(first), other].into_iter().flatten().filter_map(|at| state.at(at));
            let found = found.find(|(id, _)| *id == to).map(|(_, slot)| slot.clone());
            (found, state.slots.get(&self.me).map_or(first, |slot| slot.addr))
        };
        let Some(slot) = found else { return std::future::pending().await };
        let (fabric, from) = (self.fabric.clone(), self.me);
        let path = Path { fabric, from, to, lane: Lane::Join, closed: CancellationToken::new() };
        path.carry().await?;
        let served = slot.handler.call(Caller::Anonymous { addr: own }, method, body);
        let Some(answer) = slot.life.run_until_cancelled(served).await else {
            return std::future::pending().await;
        };
        path.back().carry().await?;
        Ok(answer?)
    }

    async fn open(&self, ask: Ask) -> Result<MessageStream, CallError> {
        let until = Instant::now() + ask.deadline;
        let lane = ask.method.rule().lane;
        let Line { path, slot, from, status } = self.reach(ask.to, lane, until).await?;
        authorise(ask.method, Kind::Stream, lane, status)?;
        let (near, far) = self.wire(&path, &slot);
        let serve = slot.handler.stream(from, ask.method, ask.body, far);
        let life = slot.life.clone();
        self.fabric.tasks().spawn("sim stream", async move {
            life.run_until_cancelled(serve).await;
        });
        let admitted = timeout_at(until, path.back().carry()).await;
        admitted.map_err(|_elapsed| CallError::DeadlineExceeded)??;
        Ok(near)
    }

    /// Creates the two ends of a stream. For each direction, a task moves the messages over the simulated link.
    fn wire(&self, path: &Path, slot: &Slot) -> (MessageStream, MessageStream) {
        let one_way = |path: Path, lives: [&CancellationToken; 2]| {
            let (to_pump, source) = mpsc::channel(1);
            let (sink, from_pump) = mpsc::channel(WINDOW);
            let moving = pump(path, source, sink, lives.map(CancellationToken::clone));
            self.fabric.tasks().spawn("sim stream direction", moving);
            (MessageSender::from_channel(to_pump), MessageReceiver::from_channel(from_pump))
        };
        let (near_out, far_in) = one_way(path.clone(), [&self.life, &slot.life]);
        let (far_out, near_in) = one_way(path.back(), [&slot.life, &self.life]);
        (MessageStream::new(near_out, near_in), MessageStream::new(far_out, far_in))
    }

    fn datagram(&self, to: NodeId, lane: Lane, payload: Bytes) -> Result<(), CallError> {
        within(payload.len(), MAX_DATAGRAM)?;
        if self.life.is_cancelled() {
            return Err(CallError::Closed);
        }
        if !self.fabric.state().is_open((self.me, to, lane)) {
            // No node receives the datagram, so no node refuses it.
            return self.address(to).map(drop).ok_or(CallError::UnknownAddress { node: to });
        }
        let (slot, from) = match self.find(to) {
            Ok((_, _, status)) if !status.may_send_datagrams(lane) => return Ok(()),
            Ok((slot, from, _status)) => (slot, from),
            Err(error @ CallError::UnknownAddress { .. }) => return Err(error),
            // The message is lost, but the sender cannot tell.
            Err(_lost) => return Ok(()),
        };
        let arrivals = {
            let state = &mut *self.fabric.state();
            let link = state.link(self.me, to);
            let first = link.datagram(&mut state.rng);
            [first, first.and_then(|_| link.echo(&mut state.rng))]
        };
        for transit in arrivals.into_iter().flatten() {
            let (fabric, slot) = (self.fabric.clone(), slot.clone());
            let payload = payload.clone();
            self.fabric.tasks().spawn("sim datagram", async move {
                sleep(transit).await;
                let open = fabric.state().is_open((from.node_id, to, lane));
                if open && !slot.life.is_cancelled() {
                    deliver(&*slot.handler, lane, from, payload);
                }
            });
        }
        Ok(())
    }
}

fn within(size: usize, limit: usize) -> Result<(), CallError> {
    if size > limit { Err(CallError::TooLarge { size, limit }) } else { Ok(()) }
}

impl Transport for Port {
    fn call(
        &self,
        to: NodeId,
        method: Method,
        body: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        let inner = self.inner.clone();
        async move {
            within(body.len(), method.longest_request())?;
            inner.address(to).ok_or(CallError::UnknownAddress { node: to })?;
            let deadline = inner.extend(deadline, to);
            let call = inner.call(Ask { to, method, body, deadline });
            inner.life.run_until_cancelled(call).await.unwrap_or(Err(CallError::Closed))
        }
        .boxed()
    }

    fn open(
        &self,
        to: NodeId,
        method: Method,
        hello: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<MessageStream, CallError>> {
        let inner = self.inner.clone();
        async move {
            within(hello.len(), method.longest_request())?;
            inner.address(to).ok_or(CallError::UnknownAddress { node: to })?;
            let deadline = inner.extend(deadline, to);
            let open = inner.open(Ask { to, method, body: hello, deadline });
            inner.life.run_until_cancelled(open).await.unwrap_or(Err(CallError::Closed))
        }
        .boxed()
    }

    fn datagram(&self, to: NodeId, payload: Bytes) -> Result<(), CallError> {
        self.inner.datagram(to, Lane::Gossip, payload)
    }

    fn is_port_closed(&self, node: NodeId) -> BoxFuture<'static, bool> {
        let inner = self.inner.clone();
        Box::pin(async move {
            sleep(inner.round_trip(node)).await;
            let state = inner.fabric.state();
            let ways = [(inner.me, node, Lane::Raft), (node, inner.me, Lane::Raft)];
            state.closed_ports.contains(&node) && ways.into_iter().all(|way| state.is_open(way))
        })
    }

    fn overlay_datagram(&self, to: NodeId, payload: Bytes) -> Result<(), CallError> {
        self.inner.datagram(to, Lane::Overlay, payload)
    }

    fn set_address(&self, node: NodeId, addr: SocketAddr) {
        let is_known = self.inner.addresses.of(node).is_some();
        if self.inner.addresses.announced(node, addr) && is_known {
            self.inner.fabric.state().close_between(self.inner.me, node);
        }
    }

    fn address(&self, node: NodeId) -> Option<SocketAddr> {
        self.inner.address(node)
    }

    fn disconnect(&self, node: NodeId) {
        self.inner.addresses.forget(node);
        self.inner.fabric.state().close_between(self.inner.me, node);
    }

    fn tell_epoch(&self, node: NodeId, addr: SocketAddr) {
        let inner = self.inner.clone();
        self.inner.fabric.tasks().spawn("sim cluster epoch", async move {
            let (fabric, from) = (inner.fabric.clone(), inner.me);
            let closed = CancellationToken::new();
            let path = Path { fabric, from, to: node, lane: Lane::Rpc, closed };
            let reached = async { path.carry().await.and(path.back().carry().await) };
            let reached = timeout(inner.extend(DIAL_DEADLINE, node), reached);
            if !matches!(inner.life.run_until_cancelled(reached).await, Some(Ok(Ok(_)))) {
                return;
            }
            let state = inner.fabric.state();
            let (me, found) = (state.slots.get(&inner.me), state.at(addr));
            if let (Some(me), Some((found, slot))) = (me, found)
                && found == node
                && let Err(reason) = inner.compare_epochs(&state, me, node, slot)
            {
                tracing::debug!(peer = %node, reason, "epochs compared");
            }
        });
    }

    fn call_uncertified(
        &self,
        to: NodeId,
        method: Method,
        body: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, Error>> {
        let inner = self.inner.clone();
        async move {
            let deadline = inner.extend(deadline, to);
            let called = timeout(deadline, inner.call_uncertified(to, method, body));
            match inner.life.run_until_cancelled(called).await {
                Some(Ok(Ok(answer))) => Ok(answer),
                Some(Ok(Err(CallError::Refused(refusal)))) => Err(Error::Refused(refusal)),
                Some(Ok(Err(_)) | Err(_)) | None => {
                    Err(Error::Unreachable { tried: to.to_string() })
                }
            }
        }
        .boxed()
    }

    fn round_trip(&self, node: NodeId) -> Option<Duration> {
        let state = self.inner.fabric.state();
        let me = self.inner.me;
        let connected =
            Lane::ALL.into_iter().any(|lane| state.connection((me, node, lane)).is_some());
        drop(state);
        connected.then(|| self.inner.round_trip(node))
    }

    fn certified(&self, node: NodeId) -> Option<Role> {
        let (state, me) = (self.inner.fabric.state(), self.inner.me);
        let routes = [(me, node, Lane::Raft), (me, node, Lane::Rpc), (node, me, Lane::Raft)];
        routes.into_iter().find_map(|route| state.connection(route))?;
        state.slots.get(&node).map(|slot| slot.role)
    }
}

impl fmt::Debug for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Port").field("me", &self.inner.me).finish_non_exhaustive()
    }
}
