//! Membership: SWIM (Das et al., 2002) among fixed neighbours, with the local health of the Lifeguard paper. The
//! module does no I/O: it takes packets and the time, and returns packets and deadlines.
//!
//! This file keeps the claims and passes them on. `detector` finds dead peers, `inbox` answers packets, `announce`
//! looks for missing peers, and `exchange` compares whole lists.

mod announce;
mod detector;
mod exchange;
mod inbox;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use swarm_model::id::NodeId;
use tokio::time::Instant;

use super::codec::{self, CLAIMS_PER_PACKET, Header, Message};
use super::config::GossipConfig;
use super::health::{LocalHealth, Sign};
use super::identity::Identity;
use super::members::{Liveness, Members};
use super::probe::{Probe, Suspicion};
use super::rings::{FEW, Rings};
use super::roster::{Claim, Roster};
use super::status::MAX_NODES;
use super::timers::Timers;
use crate::allowance;
use announce::Announcer;
pub(crate) use exchange::Record;

/// The number of helpers, which are the nodes that are asked to probe a peer that did not answer. This is also the
/// number of receivers in each round of announcements.
const FANOUT: usize = 3;
/// How often a small cluster sends each claim, and a crowd each verdict. Otherwise, each node gets a claim from
/// three peers instead.
const REPEATS: u8 = 3;
/// Maximum number of claims in one round of news.
const CLAIMS_PER_ROUND: usize = 8 * CLAIMS_PER_PACKET;
/// How long the identities of dead processes are remembered.
const REMEMBER_DOWN: Duration = Duration::from_secs(3600);

/// The round-trip time to a node, if known.
pub(crate) type RoundTrips = Box<dyn Fn(NodeId) -> Option<Duration> + Send>;

/// A message to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Mail {
    /// A header and claims.
    Swim(Bytes),
    /// An earlier process of the receiving node used this `bump`, the number that orders a node's identities. The
    /// receiver must choose a higher number.
    Superseded { bump: u32 },
    /// Confirms that the sender has received the request to help with this probe.
    Heard { probe: u8 },
    /// The receiver is suspected. It should refute the suspicion with a count higher than `refutations`.
    Suspected { refutations: u16 },
    /// A sign of life that needs no answer.
    Beat,
    /// A beat that the transport acknowledges, so that it measures and repairs the connection.
    Visit,
}

#[derive(Debug, PartialEq, Eq)]
enum Due {
    Beat,
    /// The ward's beat is late.
    Watch,
    /// The probe with this number has had the time for a direct answer.
    AskHelpers(NodeId, u8),
    EndProbe(NodeId, u8),
    Suspicion(NodeId),
    /// A node that others suspect is probed, unless it has refuted the suspicion.
    Verify(NodeId),
    /// Another node's verdict takes effect, unless it was refuted.
    Believe(Claim),
    Announce,
    /// An expected node has had the time that it needs on a LAN.
    Overdue(NodeId),
    GiveUp(NodeId),
    Expire(NodeId),
}

/// The membership protocol on this node.
pub(crate) struct Swim {
    config: GossipConfig,
    me: Identity,
    /// How many times this node has refuted a suspicion under its current identity.
    refutations: u16,
    roster: Roster,
    /// The nodes whose claims have to be passed on, and how many more times.
    news: BTreeMap<NodeId, u8>,
    timers: Timers<Due>,
    health: LocalHealth,
    round_trips: RoundTrips,
    beats: usize,
    probe_number: u8,
    probes: BTreeMap<NodeId, Probe>,
    suspicions: BTreeMap<NodeId, Suspicion>,
    heard: BTreeMap<NodeId, Instant>,
    announced: BTreeMap<NodeId, Instant>,
    renewed: Option<Instant>,
    announcer: Announcer,
    members: Members,
    mail: Vec<(NodeId, Mail)>,
}

impl Swim {
    pub(crate) fn new(
        config: GossipConfig,
        me: Identity,
        seed: u64,
        round_trips: RoundTrips,
    ) -> Self {
        Self {
            config,
            me,
            refutations: 0,
            roster: Roster::new(me.node),
            news: BTreeMap::new(),
            timers: Timers::new(),
            health: LocalHealth::default(),
            round_trips,
            beats: 0,
            probe_number: 0,
            probes: BTreeMap::new(),
            suspicions: BTreeMap::new(),
            heard: BTreeMap::new(),
            announced: BTreeMap::new(),
            renewed: None,
            announcer: Announcer::new(config.announce_interval, seed),
            members: Members::default(),
            mail: Vec::new(),
        }
    }

    pub(crate) fn members(&mut self) -> &mut Members {
        &mut self.members
    }

    pub(crate) fn take_mail(&mut self) -> Vec<(NodeId, Mail)> {
        std::mem::take(&mut self.mail)
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    pub(super) fn rings(&self) -> &Rings {
        self.roster.rings()
    }

    /// Equal on all nodes that agree about the members.
    pub(crate) fn checksum(&self) -> u64 {
        self.roster.checksum() ^ self.own_claim().checksum()
    }

    /// Whether this node talks to all peers.
    pub(crate) fn is_small(&self) -> bool {
        self.members.probed() <= FEW
    }

    /// The least time between two rounds of news. It grows with the cluster, so that a wave of changes fills
    /// packets instead of multiplying them.
    pub(crate) fn news_pause(&self) -> Duration {
        let by_size = allowance::between_rounds(self.members.probed());
        self.health.stretch(self.config.batch.max(by_size)).min(self.config.suspicion)
    }

    /// See [`allowance::for_crowd`].
    pub(crate) fn crowd(&self) -> Duration {
        allowance::for_crowd(self.members.probed())
    }

    fn own_claim(&self) -> Claim {
        Claim { id: self.me, refutations: self.refutations, liveness: Liveness::Alive }
    }

    /// If this process was suspended until `now`, postpones all timers by the length of the suspension, and
    /// returns that length. Call this before any other method, because timers that are set after the suspension
    /// must not be postponed.
    pub(crate) fn wake(&mut self, now: Instant) -> Option<Duration> {
        let shift = self.timers.skip_stall(now)?;
        tracing::debug!(stalled = ?shift, "gossip did not run for a while");
        self.health.note(Sign::Stalled);
        self.suspicions.values_mut().for_each(|suspicion| suspicion.since += shift);
        Some(shift)
    }

    /// Handles all timers that are due.
    pub(crate) fn handle_timers(&mut self, now: Instant) {
        while let Some(due) = self.timers.pop(now) {
            match due {
                Due::Beat => self.beat(now),
                Due::Watch => self.watch(now),
                Due::AskHelpers(node, number) => self.ask_helpers(node, number),
                Due::EndProbe(node, number) => self.end_probe(now, node, number),
                Due::Suspicion(node) => self.follow_suspicion(now, node),
                Due::Verify(node) if self.is(node, Liveness::Suspect) => self.probe(now, node),
                Due::Believe(verdict) if self.is(verdict.id.node, Liveness::Suspect) => {
                    self.accept(now, verdict)
                }
                Due::Announce => self.announce(now),
                Due::Overdue(node) => {
                    // Each of the two nodes has to dial the other one.
                    let link = 2 * allowance::for_exchange((self.round_trips)(node));
                    self.timers.push(now + link, Due::GiveUp(node));
                }
                Due::GiveUp(node) => self.members.give_up(node, now),
                Due::Expire(node) if self.is(node, Liveness::Down) => self.roster.remove(node),
                Due::Verify(_) | Due::Believe(_) | Due::Expire(_) => {}
            }
        }
    }

    fn is(&self, node: NodeId, liveness: Liveness) -> bool {
        self.roster.get(node).is_some_and(|claim| claim.liveness == liveness)
    }

    fn send(&mut self, dst: Identity, message: Message, claims: &[Claim]) {
        let header = Header { src: self.me, refutations: self.refutations, dst, message };
        self.mail.push((dst.node, Mail::Swim(codec::encode(&header, claims))));
    }

    /// Takes a peer's claim about any node. Such a node might not exist, so a full list accepts no further ones.
    fn hear_of(&mut self, now: Instant, claim: Claim) {
        let node = claim.id.node;
        if claim.id == self.me {
            match claim.liveness {
                Liveness::Alive => {}
                Liveness::Suspect => self.refute(now, claim.refutations),
                Liveness::Down => self.come_back(now),
            }
        } else if self.roster.claims().len() < MAX_NODES || self.roster.get(node).is_some() {
            self.accept(now, claim);
        }
    }

    /// Records a claim about a peer and passes it on, if it is news.
    fn accept(&mut self, now: Instant, claim: Claim) {
        let Identity { node, incarnation, addr, .. } = claim.id;
        let was_alone = self.rings().count() == 0;
        if node == self.me.node || self.members.is_outside(node) || !self.roster.put(claim) {
            return;
        }
        self.members.note(node, addr, incarnation, claim.liveness, now);
        self.pass_on(node);
        match claim.liveness {
            Liveness::Suspect if self.is_small() => self.timers.push(now, Due::Verify(node)),
            Liveness::Alive | Liveness::Suspect => {}
            Liveness::Down => {
                tracing::info!(peer = %node, "peer is down");
                self.timers.reset(now + REMEMBER_DOWN, Due::Expire(node));
                self.arm_announcer(now);
            }
        }
        match (was_alone, self.rings().count() == 0) {
            (true, false) => {
                self.timers.reset(now + self.config.beat_interval, Due::Beat);
                self.expect_beat(now);
            }
            (false, true) => self.forget_peers(),
            (true, true) | (false, false) => {}
        }
    }

    /// A node that has lost all peers was probably cut off, so it must not report them as down when it reconnects.
    /// Its own member view still shows them as down.
    fn forget_peers(&mut self) {
        self.roster = Roster::new(self.me.node);
        self.news.clear();
        if let Some(identity) = self.me.above(self.me.bump) {
            self.change_identity(identity);
        }
    }

    fn pass_on(&mut self, node: NodeId) {
        // A verdict is sent while the rings change, and only a probe of its own repairs a node's loss of it.
        let is_verdict = !self.crowd().is_zero() && self.is(node, Liveness::Down);
        let times = if self.rings().count() <= FEW || is_verdict { REPEATS } else { 1 };
        self.news.insert(node, times);
    }

    pub(crate) fn has_news(&self) -> bool {
        !self.news.is_empty()
    }

    /// Sends one round of news.
    pub(crate) fn spread(&mut self) {
        let (own, mut claims) = (self.own_claim(), Vec::new());
        self.news.retain(|node, times| {
            if claims.len() < CLAIMS_PER_ROUND {
                claims.extend(if *node == own.id.node {
                    Some(own)
                } else {
                    self.roster.get(*node)
                });
                *times -= 1;
            }
            *times > 0
        });
        for listener in self.rings().listeners() {
            let Some(to) = self.roster.get(listener) else { continue };
            for part in claims.chunks(CLAIMS_PER_PACKET) {
                self.send(to.id, Message::Gossip, part);
            }
        }
    }
}

impl fmt::Debug for Swim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Swim")
            .field("me", &self.me)
            .field("health", &self.health)
            .field("probes", &self.probes)
            .field("suspicions", &self.suspicions)
            .finish_non_exhaustive()
    }
}
