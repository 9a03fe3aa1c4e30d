//! The gossip state machine for membership and status maps. It does no I/O. Its inputs are datagrams, responses
//! and the time. Its outputs are datagrams, sync requests and deadlines. A sync, or *push/pull*, is an exchange in
//! which two nodes send each other their members and the statuses that the other node lacks.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use rand::SeedableRng;
use rand::prelude::IteratorRandom;
use rand::rngs::StdRng;
use swarm_model::id::NodeId;
use tokio::time::Instant;

use super::config::GossipConfig;
use super::identity::Identity;
use super::members::{MemberInfo, MemberView};
use super::membership::{Mail, RoundTrips, Swim};
use super::packet::{Exchange, News, PIECE, Packet};
use super::repair::Repair;
use super::status::{Applied, Delta, Head, StatusError, StatusKey, StatusMap, StatusView};
use crate::frame::{self, FrameError};

/// Maximum number of datagrams with statuses in one round of news. A push/pull carries more.
const STATUS_PACKETS: usize = 8;
/// After its first contact, a node starts up to this many push/pulls while it misses peers.
const FIRST_SYNCS: u32 = 3;
/// News has reached all nodes after about this many rounds.
const QUIET_ROUNDS: u32 = 8;
/// Maximum number of status bytes in one direction of a push/pull; the rest follows in the next round.
const SYNC_BYTES: usize = 512 * 1024;
/// Minimum time between two push/pulls with the same peer.
const SYNC_PAUSE: Duration = Duration::from_millis(250);
/// If this process was suspended for at least this long, its connections are replaced. An old connection could
/// take up to four times the length of the suspension to retransmit lost packets.
const SUSPENSION: Duration = Duration::from_secs(3);
/// Maximum number of members accepted from one message. The same limit applies to heads (versions of status maps).
const MAX_RECORDS: usize = 8192;

/// Work for the driver, which is the code that does the I/O for this state machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Output {
    Datagram(NodeId, Bytes),
    /// A datagram that the transport need not acknowledge.
    Beat(NodeId, Bytes),
    /// Start a push/pull with this peer.
    Sync(NodeId),
    /// A node announces this address.
    Address(NodeId, SocketAddr),
    /// This process was suspended for so long that its connections must be replaced.
    Suspended,
}

/// The state of gossip on this node.
#[derive(Debug)]
pub(crate) struct Core {
    config: GossipConfig,
    swim: Swim,
    status: StatusMap,
    rng: StdRng,
    outputs: Vec<Output>,
    /// The maps whose changes have to be passed on, each with the version before these changes.
    unsent: BTreeMap<NodeId, u64>,
    /// The time of the next round of news, and the earliest time for it.
    flush_at: Option<Instant>,
    rest_until: Option<Instant>,
    repair: Repair,
    first_syncs: u32,
    sync_at: Option<Instant>,
    synced: BTreeMap<NodeId, Instant>,
}

impl Core {
    pub(crate) fn new(
        config: GossipConfig,
        me: Identity,
        seed: u64,
        round_trips: RoundTrips,
    ) -> Self {
        Self {
            config,
            status: StatusMap::new(me.node, me.incarnation),
            swim: Swim::new(config, me, seed, round_trips),
            rng: StdRng::seed_from_u64(!seed),
            outputs: Vec::new(),
            unsent: BTreeMap::new(),
            flush_at: None,
            rest_until: None,
            repair: Repair::default(),
            first_syncs: 0,
            sync_at: None,
            synced: BTreeMap::new(),
        }
    }

    /// Detects that this process did not run for a while. Call this before any other method that takes the current
    /// time.
    pub(crate) fn wake(&mut self, now: Instant) {
        // In a crowd, the handshakes of one starved node would starve it again.
        let limit = SUSPENSION + self.swim.crowd() * 5;
        if self.swim.wake(now).is_some_and(|stall| stall >= limit) {
            self.outputs.push(Output::Suspended);
        }
    }

    pub(crate) fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }

    pub(crate) fn take_view(&mut self) -> Option<MemberView> {
        self.swim.members().take_changed()
    }

    pub(crate) fn status_revision(&self) -> u64 {
        self.status.revision()
    }

    pub(crate) fn status(&self, node: NodeId) -> StatusView {
        self.status.view(node)
    }

    pub(crate) fn statuses_since(&self, revision: u64) -> Vec<(NodeId, StatusView)> {
        self.status.changed_since(revision)
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        [self.swim.next_deadline(), self.flush_at, self.sync_at].into_iter().flatten().min()
    }

    pub(crate) fn seed_peers(&mut self, now: Instant, peers: Vec<(NodeId, SocketAddr)>) {
        self.swim.seed_peers(now, peers);
        self.collect(now);
    }

    pub(crate) fn set_unprobed(&mut self, now: Instant, nodes: &BTreeMap<NodeId, MemberInfo>) {
        self.swim.set_unprobed(now, nodes);
        self.collect(now);
    }

    pub(crate) fn relocate(&mut self, now: Instant, addr: SocketAddr) {
        self.swim.relocate(now, addr);
        self.collect(now);
    }

    pub(crate) fn forget(&mut self, now: Instant, node: NodeId) {
        self.swim.forget(node);
        self.unsent.remove(&node);
        self.status.forget(node);
        self.synced.remove(&node);
        self.collect(now);
    }

    /// Changes this node's own status map; peers get the change within [`GossipConfig::batch`].
    pub(crate) fn write(
        &mut self,
        now: Instant,
        key: StatusKey,
        value: Option<Bytes>,
    ) -> Result<(), StatusError> {
        let before = self.status.own_head();
        if self.status.write(key, value)? {
            self.unsent.entry(before.node).or_insert(before.version);
            self.flush_by(now + self.config.batch);
        }
        Ok(())
    }

    pub(crate) fn handle_datagram(&mut self, now: Instant, from: NodeId, payload: &[u8]) {
        if self.swim.members().is_outside(from) {
            return;
        }
        match frame::decode(payload) {
            Ok(packet) => self.handle_packet(now, from, packet),
            Err(error) => tracing::debug!(peer = %from, %error, "malformed gossip dropped"),
        }
        self.collect(now);
    }

    fn handle_packet(&mut self, now: Instant, from: NodeId, packet: Packet) {
        match packet {
            Packet::Swim { news, body } => {
                self.swim.handle_packet(now, from, &body);
                self.observe(now, from, news);
            }
            Packet::Superseded { bump } => self.swim.handle_superseded(now, from, bump),
            Packet::Heard { probe } => self.swim.handle_heard(probe),
            Packet::Suspected { refutations } => self.swim.handle_suspected(now, from, refutations),
            Packet::Status { deltas } => self.handle_status(now, from, &deltas),
            Packet::Beat { checksum } => {
                self.swim.handle_beat(now, from);
                let quiet = self.swim.news_pause() * QUIET_ROUNDS;
                if self.repair.is_due(now, checksum, quiet, self.config.sync_interval) {
                    self.want_sync(now, from);
                }
            }
            Packet::Changed { news } => self.observe(now, from, news),
        }
    }

    fn observe(&mut self, now: Instant, from: NodeId, News { life, version }: News) {
        if self.status.observe(Head { node: from, life, version }) {
            self.want_sync(now, from);
        }
    }

    fn handle_status(&mut self, now: Instant, from: NodeId, deltas: &[Delta]) {
        // In a small cluster, the sender has told all nodes.
        let passes_on = !self.swim.is_small();
        for delta in deltas {
            match self.apply(now, delta, passes_on) {
                Applied::Gap => self.want_sync(now, from),
                Applied::Fresh | Applied::Stale => {}
                Applied::Refused => tracing::debug!(peer = %from, "invalid status dropped"),
            }
        }
    }

    fn apply(&mut self, now: Instant, delta: &Delta, passes_on: bool) -> Applied {
        let applied = self.status.apply(delta);
        if applied == Applied::Fresh && passes_on {
            let base = self.unsent.entry(delta.node).or_insert(delta.base);
            *base = delta.base.min(*base);
            self.flush_by(now);
        }
        applied
    }

    fn want_sync(&mut self, now: Instant, peer: NodeId) {
        if self.synced.get(&peer).is_none_or(|at| now >= *at + SYNC_PAUSE) {
            self.synced.insert(peer, now);
            self.outputs.push(Output::Sync(peer));
        }
    }

    /// Schedules a round of news for `wanted`, or for the end of the pause after the last round.
    fn flush_by(&mut self, wanted: Instant) {
        let at = self.rest_until.map_or(wanted, |rested| rested.max(wanted));
        self.flush_at = Some(self.flush_at.map_or(at, |planned| planned.min(at)));
    }

    /// Sends one round of news: statuses and claims.
    fn flush(&mut self, now: Instant) {
        (self.flush_at, self.rest_until) = (None, Some(now + self.swim.news_pause()));
        let packets = self.take_unsent();
        for to in self.swim.rings().listeners() {
            match &packets {
                Some(all) => {
                    self.outputs.extend(all.iter().map(|it| Output::Datagram(to, it.clone())))
                }
                None => self.want_sync(now, to),
            }
        }
        self.swim.spread();
    }

    /// The unsent changes of status maps as datagrams; `None` if they are too large for that.
    fn take_unsent(&mut self) -> Option<Vec<Bytes>> {
        let (mut packets, mut room) = (Vec::<Vec<Delta>>::new(), 0);
        for (node, base) in std::mem::take(&mut self.unsent) {
            for delta in self.status.pieces(node, base, PIECE)? {
                let size = frame::encode(&delta).len();
                if size > room {
                    packets.push(Vec::new());
                    room = PIECE;
                }
                room = room.saturating_sub(size);
                packets.last_mut()?.push(delta);
            }
            if packets.len() > STATUS_PACKETS {
                return None;
            }
        }
        Some(packets.into_iter().map(|deltas| frame::encode(&Packet::Status { deltas })).collect())
    }

    /// Handles everything that is due.
    pub(crate) fn tick(&mut self, now: Instant) {
        self.swim.handle_timers(now);
        if self.flush_at.is_some_and(|at| at <= now) {
            self.flush(now);
        }
        if self.sync_at.take_if(|at| *at <= now).is_some()
            && (self.first_syncs == 0 || self.swim.absent().next().is_some())
            && let Some(peer) = self.swim.rings().neighbours().into_iter().choose(&mut self.rng)
        {
            self.want_sync(now, peer);
            self.first_syncs += 1;
            let again = now + SYNC_PAUSE * self.first_syncs;
            self.sync_at = (self.first_syncs < FIRST_SYNCS).then_some(again);
        }
        self.collect(now);
    }

    /// Moves the pending packets and address changes of the membership protocol to `outputs`.
    fn collect(&mut self, now: Instant) {
        self.repair.note(now, self.swim.checksum() ^ self.status.checksum());
        if self.swim.has_news() {
            self.flush_by(now);
        }
        for (to, mail) in self.swim.take_mail() {
            // A peer that lags can ask this node to probe such a node.
            if self.swim.members().is_outside(to) {
                continue;
            }
            let output = if mail == Mail::Beat { Output::Beat } else { Output::Datagram };
            let packet = match mail {
                Mail::Swim(body) => Packet::Swim { news: self.status.own_head().into(), body },
                Mail::Superseded { bump } => Packet::Superseded { bump },
                Mail::Heard { probe } => Packet::Heard { probe },
                Mail::Suspected { refutations } => Packet::Suspected { refutations },
                Mail::Beat | Mail::Visit => Packet::Beat { checksum: self.repair.short() },
            };
            self.outputs.push(output(to, frame::encode(&packet)));
        }
        for (node, addr) in self.swim.members().take_moved() {
            self.outputs.push(Output::Address(node, addr));
        }
        if self.swim.rings().count() == 0 {
            self.first_syncs = 0;
        } else if self.first_syncs == 0 {
            // This node has just joined, or had no peers until now, so it starts a push/pull at once.
            self.sync_at = Some(now);
        }
    }

    /// The first message of a push/pull.
    pub(crate) fn sync_request(&self) -> Exchange {
        Exchange { members: self.swim.records(), digest: self.status.digest(), deltas: Vec::new() }
    }

    /// Answers a peer's push/pull.
    ///
    /// # Errors
    /// When the request is malformed. Nothing was changed.
    pub(crate) fn handle_sync(
        &mut self,
        now: Instant,
        from: NodeId,
        request: &[u8],
    ) -> Result<Bytes, FrameError> {
        let request: Exchange = frame::decode(request)?;
        let asks_members = !request.members.is_empty();
        self.absorb(now, from, &request);
        let answer = Exchange {
            members: if asks_members { self.swim.records() } else { Vec::new() },
            digest: self.status.digest(),
            deltas: self.status.deltas_for(&request.digest, SYNC_BYTES),
        };
        self.collect(now);
        Ok(frame::encode(&answer))
    }

    /// Applies the response to a push/pull. Returns the next request if either side has more to send.
    ///
    /// # Errors
    /// When the response is malformed. Nothing was changed.
    pub(crate) fn sync_answer(
        &mut self,
        now: Instant,
        from: NodeId,
        answer: &[u8],
    ) -> Result<Option<Exchange>, FrameError> {
        let answer: Exchange = frame::decode(answer)?;
        let behind = self.absorb(now, from, &answer);
        let deltas = self.status.deltas_for(&answer.digest, SYNC_BYTES);
        self.collect(now);
        let more = behind || !deltas.is_empty();
        Ok(more.then(|| Exchange { members: Vec::new(), digest: self.status.digest(), deltas }))
    }

    /// Applies a peer's data; true if the peer has more to send.
    fn absorb(&mut self, now: Instant, from: NodeId, exchange: &Exchange) -> bool {
        let members = &exchange.members[..exchange.members.len().min(MAX_RECORDS)];
        if !members.is_empty() && !self.swim.members().is_outside(from) {
            self.swim.merge(now, from, members);
        }
        for delta in &exchange.deltas {
            self.apply(now, delta, true);
        }
        let heads = exchange.digest.iter().take(MAX_RECORDS);
        heads.fold(false, |behind, head| self.status.observe(*head) | behind)
    }
}
