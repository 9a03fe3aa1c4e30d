//! Runs gossip: the handle for the node, the timer task, and the task for push/pulls. A *push/pull*, or sync, is
//! an exchange of the gossip state with one peer.
//!
//! [`super::core`] makes all decisions while holding one lock for a short time. The core's outputs are sent after
//! the lock is released.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use swarm_model::id::{Incarnation, NodeId};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, sleep_until};

use super::config::GossipConfig;
use super::core::{Core, Output};
use super::identity::Identity;
use super::members::{MemberInfo, MemberView};
use super::status::{StatusError, StatusKey, StatusView};
use crate::frame;
use crate::rpc::{Method, Refusal, RefusalCode};
use crate::task::TaskGroup;
use crate::transport::{CallError, Peer, Transport};

/// Maximum number of peers queued for a push/pull. Further requests are dropped; the peer's next packet triggers a
/// new request.
const SYNC_QUEUE: usize = 16;
/// Time limit for the response to a push/pull message.
const SYNC_DEADLINE: Duration = Duration::from_secs(3);
/// Maximum number of messages in one push/pull; the remaining data waits for the next push/pull.
const SYNC_ROUNDS: usize = 32;
/// How long the timer task sleeps when nothing is due. The sleep can be long because every event wakes the task.
const IDLE: Duration = Duration::from_secs(3600);

/// Gossip on this node. Clones are handles to the same instance.
#[derive(Clone)]
pub struct Gossip {
    shared: Arc<Shared>,
}

struct Shared {
    core: Mutex<Core>,
    transport: Arc<dyn Transport>,
    members: watch::Sender<MemberView>,
    revision: watch::Sender<u64>,
    /// Notified when the next deadline has changed. An outdated timer would wake an idle process for nothing.
    wake: Notify,
    syncs: mpsc::Sender<NodeId>,
}

/// A reader of the status maps. Each node publishes one *status map*, which has keys and values that describe that
/// node. Each call returns the maps that have changed since the previous call.
#[derive(Debug)]
pub struct Statuses {
    gossip: Gossip,
    revision: watch::Receiver<u64>,
    seen: u64,
}

impl Gossip {
    /// Starts gossip: it runs until `tasks` is shut down.
    ///
    /// `addr` is the address at which peers reach this node. `seed` determines which peers this node contacts
    /// first.
    pub fn start(
        config: GossipConfig,
        me: NodeId,
        incarnation: Incarnation,
        addr: SocketAddr,
        transport: Arc<dyn Transport>,
        seed: u64,
        tasks: &TaskGroup,
    ) -> Self {
        let identity = Identity { node: me, incarnation, bump: 0, addr };
        let for_times = transport.clone();
        let round_trips = Box::new(move |node| for_times.round_trip(node));
        let (syncs, wanted) = mpsc::channel(SYNC_QUEUE);
        let shared = Arc::new(Shared {
            core: Mutex::new(Core::new(config, identity, seed, round_trips)),
            transport,
            members: watch::Sender::new(MemberView::default()),
            revision: watch::Sender::new(0),
            wake: Notify::new(),
            syncs,
        });
        let token = tasks.token();
        let (ticking, syncing) = (keep_time(shared.clone()), run_syncs(shared.clone(), wanted));
        let cancelled = token.clone();
        tasks.spawn("gossip", async move {
            cancelled.run_until_cancelled(ticking).await;
        });
        tasks.spawn("gossip sync", async move {
            token.run_until_cancelled(syncing).await;
        });
        Self { shared }
    }

    /// Sets the other nodes of the cluster from the member list; call this again when the list changes. If a peer
    /// is down, this node keeps announcing itself to that peer until the peer is alive again.
    pub fn seed_peers(&self, peers: Vec<(NodeId, SocketAddr)>) {
        for (node, addr) in &peers {
            if self.shared.transport.address(*node).is_none() {
                self.shared.transport.set_address(*node, *addr);
            }
        }
        self.shared.with(|core, now| core.seed_peers(now, peers));
    }

    /// Sets the nodes across a metered link. Gossip sends them no datagrams, and reports the given states.
    pub fn set_unprobed(&self, nodes: &BTreeMap<NodeId, MemberInfo>) {
        self.shared.with(|core, now| core.set_unprobed(now, nodes));
    }

    /// Exchanges the status maps with `peer`, also across a metered link. Returns whether that has succeeded.
    pub async fn sync(&self, peer: NodeId) -> bool {
        self.shared.sync(peer).await.is_ok()
    }

    /// Changes this node's address to `addr` and announces it.
    pub fn relocate(&self, addr: SocketAddr) {
        self.shared.with(|core, now| core.relocate(now, addr));
    }

    /// Drops a node that was removed from the cluster.
    pub fn forget(&self, node: NodeId) {
        self.shared.with(|core, now| core.forget(now, node));
    }

    /// Handles a datagram that arrived on a gossip connection.
    pub fn handle_datagram(&self, from: Peer, payload: &[u8]) {
        self.shared.with(|core, now| core.handle_datagram(now, from.node_id, payload));
    }

    /// Answers [`Method::GossipSync`].
    ///
    /// # Errors
    /// A refusal when the request is malformed; nothing was changed.
    pub fn handle_sync(&self, from: Peer, request: &[u8]) -> Result<Bytes, Refusal> {
        self.shared
            .with(|core, now| core.handle_sync(now, from.node_id, request))
            .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))
    }

    /// Publishes `value` under `key` in this node's own map. The value is sent within [`GossipConfig::batch`].
    ///
    /// # Errors
    /// When the map would exceed its size limit; nothing changed.
    pub fn publish(&self, key: StatusKey, value: Bytes) -> Result<(), StatusError> {
        self.shared.with(|core, now| core.write(now, key, Some(value)))
    }

    /// Removes `key` from this node's own map.
    pub fn retract(&self, key: StatusKey) {
        let retracted = self.shared.with(|core, now| core.write(now, key, None));
        debug_assert!(retracted.is_ok(), "removing a key cannot exceed the size limit");
    }

    /// The liveness of the other nodes; always the newest view.
    pub fn members(&self) -> watch::Receiver<MemberView> {
        self.shared.members.subscribe()
    }

    /// The status map of `node`; empty if nothing is known.
    pub fn status(&self, node: NodeId) -> StatusView {
        self.shared.core().status(node)
    }

    /// A reader of all status maps; its first call returns all of them.
    pub fn statuses(&self) -> Statuses {
        Statuses { gossip: self.clone(), revision: self.shared.revision.subscribe(), seen: 0 }
    }
}

impl Statuses {
    /// The complete maps that have changed since the last call. Waits if no map has changed. An empty map may mean
    /// that its node is gone.
    ///
    /// # Cancel safety
    /// Cancel-safe: changes that were not returned are returned by the next call.
    pub async fn changed(&mut self) -> Vec<(NodeId, StatusView)> {
        loop {
            let changed = self.take();
            if !changed.is_empty() {
                return changed;
            }
            if self.revision.changed().await.is_err() {
                // This does not happen, because `self.gossip` keeps the sender alive.
                std::future::pending::<()>().await;
            }
        }
    }

    /// The same as [`Statuses::changed`], without waiting.
    pub fn take(&mut self) -> Vec<(NodeId, StatusView)> {
        self.revision.mark_unchanged();
        let core = self.gossip.shared.core();
        let changed = core.statuses_since(self.seen);
        self.seen = core.status_revision();
        changed
    }
}

impl Shared {
    fn core(&self) -> MutexGuard<'_, Core> {
        self.core.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs one step of the core, then sends its outputs.
    fn with<R>(&self, step: impl FnOnce(&mut Core, Instant) -> R) -> R {
        let mut core = self.core();
        let before = core.next_deadline();
        let now = Instant::now();
        core.wake(now);
        let result = step(&mut core, now);
        let outputs = core.take_outputs();
        if let Some(view) = core.take_view() {
            self.members.send_replace(view);
        }
        let revision = core.status_revision();
        self.revision.send_if_modified(|seen| std::mem::replace(seen, revision) != revision);
        let after = core.next_deadline();
        drop(core);
        if after != before {
            self.wake.notify_one();
        }
        for output in outputs {
            self.perform(output);
        }
        result
    }

    fn perform(&self, output: Output) {
        match output {
            Output::Datagram(to, payload) => {
                if let Err(error) = self.transport.datagram(to, payload) {
                    tracing::trace!(peer = %to, %error, "gossip not sent");
                }
            }
            // A beat that is not sent leads to a probe.
            Output::Beat(to, payload) => drop(self.transport.beat(to, payload)),
            Output::Sync(peer) => {
                if self.syncs.try_send(peer).is_err() {
                    tracing::debug!(%peer, "gossip sync queue full");
                }
            }
            Output::Address(node, addr) => self.transport.set_address(node, addr),
            Output::Suspended => {
                tracing::info!("this process was suspended: all connections are replaced");
                self.transport.reconnect();
            }
        }
    }

    async fn sync(&self, peer: NodeId) -> Result<(), CallError> {
        let mut request = self.core().sync_request();
        for _round in 0..SYNC_ROUNDS {
            let body = frame::encode(&request);
            let answer = self.transport.call(peer, Method::GossipSync, body, SYNC_DEADLINE).await?;
            match self.with(|core, now| core.sync_answer(now, peer, &answer))? {
                Some(more) => request = more,
                None => break,
            }
        }
        Ok(())
    }
}

/// Ticks the core whenever something is due.
async fn keep_time(shared: Arc<Shared>) {
    loop {
        let deadline = shared.core().next_deadline();
        tokio::select! {
            biased;
            () = shared.wake.notified() => {}
            () = sleep_until(deadline.unwrap_or_else(|| Instant::now() + IDLE)) => {
                shared.with(Core::tick);
            }
        }
    }
}

/// Runs push/pulls one at a time.
async fn run_syncs(shared: Arc<Shared>, mut wanted: mpsc::Receiver<NodeId>) {
    while let Some(peer) = wanted.recv().await {
        if let Err(error) = shared.sync(peer).await {
            tracing::debug!(%peer, %error, "gossip sync failed");
        }
    }
}

impl fmt::Debug for Gossip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gossip").field("core", &*self.shared.core()).finish_non_exhaustive()
    }
}
