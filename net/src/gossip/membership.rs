//! Failure detection with SWIM, as implemented by foca, plus the "local health" extension from the Lifeguard
//! paper. The module does no I/O: it takes packets and the time, and returns packets and deadlines. The submodule
//! `inbox` handles the input, and `outputs` the output.
//!
//! This module adds the following to foca. Timeouts grow when this node is unhealthy ([`super::health`]) and pause
//! while the process is suspended ([`super::timers`]). Suspected nodes are notified directly. Each process of a
//! node has its own identity, and a restarted node learns at once which earlier identity it must supersede. A node
//! that has lost all its peers forgets the states of those peers.

mod announce;
mod exchange;
mod inbox;
mod outputs;

use std::collections::BTreeMap;
use std::fmt;
use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

use bytes::Bytes;
use foca::{AccumulatingRuntime, Foca, NoCustomBroadcast, State, Timer};
use rand::SeedableRng;
use rand::rngs::StdRng;
use swarm_model::id::NodeId;
use tokio::time::Instant;

use super::codec::WireCodec;
use super::config::GossipConfig;
use super::health::{LocalHealth, Sign};
use super::identity::Identity;
use super::members::Members;
use super::probe::{Probe, Suspicion};
use super::timers::Timers;
use crate::allowance;
use announce::Announcer;
pub(crate) use exchange::Record;

/// Maximum size of a foca packet. The frame around it adds less than a hundred bytes.
const MAX_PACKET: usize = 1024;
/// The number of helpers, which are the nodes that are asked to probe a peer that did not answer. This is also the
/// number of receivers in each round of updates.
const FANOUT: usize = 3;
/// Interval at which a suspected node is notified again.
const TELL_SUSPECT: Duration = Duration::from_millis(200);
/// How long the identities of dead processes are remembered.
const REMEMBER_DOWN: Duration = Duration::from_secs(3600);

/// The round-trip time to a node, if known.
pub(crate) type RoundTrips = Box<dyn Fn(NodeId) -> Option<Duration> + Send>;

/// A message to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Mail {
    /// A foca packet.
    Swim(Bytes),
    /// An earlier process of the receiving node used this `bump`, the number that orders a node's identities. The
    /// receiver must choose a higher number.
    Superseded { bump: u32 },
    /// Confirms that the sender has received the request to help with this probe.
    Heard { probe: u8 },
    /// The receiver is suspected. It should refute the suspicion with a count higher than `refutations`.
    Suspected { refutations: u16 },
}

#[derive(Debug)]
enum Due {
    Foca(Timer<Identity>),
    Spread,
    TellSuspect(NodeId),
    Announce,
    /// An expected node has had the time that it needs on a LAN.
    Overdue(NodeId),
    GiveUp(NodeId),
}

type Protocol = Foca<Identity, WireCodec, StdRng, NoCustomBroadcast>;

/// The membership protocol on this node.
pub(crate) struct Swim {
    config: GossipConfig,
    seed: u64,
    foca: Protocol,
    foca_config: foca::Config,
    runtime: AccumulatingRuntime<Identity>,
    timers: Timers<Due>,
    health: LocalHealth,
    round_trips: RoundTrips,
    probe: Option<Probe>,
    /// How long the newest probe waits before it asks helpers.
    patience: Duration,
    /// How many times this node has refuted a suspicion under its current identity.
    refutations: u16,
    suspicions: BTreeMap<NodeId, Suspicion>,
    heard: BTreeMap<NodeId, Instant>,
    announced: BTreeMap<NodeId, Instant>,
    renewed: Option<Instant>,
    spreading: bool,
    announcer: Announcer,
    members: Members,
    mail: Vec<(NodeId, Mail)>,
}

fn foca_config(config: &GossipConfig) -> foca::Config {
    let few = NonZeroUsize::new(FANOUT).expect("not zero");
    foca::Config {
        // foca only needs these durations to be ordered correctly relative to each other. The real durations are
        // chosen when this module schedules a timer.
        probe_period: config.probe_interval.max(2 * config.probe_timeout),
        probe_rtt: config.probe_timeout,
        num_indirect_probes: few,
        max_transmissions: transmissions(1),
        suspect_to_down_after: config.suspicion,
        remove_down_after: Some(REMEMBER_DOWN),
        max_packet_size: NonZeroUsize::new(MAX_PACKET).expect("not zero"),
        notify_down_members: true,
        periodic_announce: None,
        periodic_announce_to_down_members: None,
        periodic_gossip: None,
    }
}

/// How many times each update is retransmitted: a few times the logarithm of the cluster's size.
fn transmissions(members: usize) -> NonZeroU8 {
    let log = u8::try_from(members.max(1).ilog2()).unwrap_or(u8::MAX);
    NonZeroU8::new(5 + 2 * log.min(30)).expect("at least five")
}

impl Swim {
    pub(crate) fn new(
        config: GossipConfig,
        me: Identity,
        seed: u64,
        round_trips: RoundTrips,
    ) -> Self {
        let foca_config = foca_config(&config);
        let rng = StdRng::seed_from_u64(seed);
        Self {
            config,
            seed,
            foca: Foca::new(me, foca_config.clone(), rng, WireCodec),
            foca_config,
            runtime: AccumulatingRuntime::new(),
            timers: Timers::new(),
            health: LocalHealth::default(),
            round_trips,
            probe: None,
            patience: config.probe_timeout,
            refutations: 0,
            suspicions: BTreeMap::new(),
            heard: BTreeMap::new(),
            announced: BTreeMap::new(),
            renewed: None,
            spreading: false,
            announcer: Announcer::new(config.announce_interval, seed),
            members: Members::default(),
            mail: Vec::new(),
        }
    }

    pub(crate) fn me(&self) -> &Identity {
        self.foca.identity()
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

    /// The nodes that are not down.
    pub(crate) fn active(&self) -> impl Iterator<Item = NodeId> {
        let nodes = self.foca.iter_members().map(|member| member.id().node);
        nodes.filter(|node| !self.members.is_outside(*node))
    }

    fn known(&self, node: NodeId) -> Option<&foca::Member<Identity>> {
        self.foca.iter_membership_state().find(|member| member.id().node == node)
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
                Due::Foca(timer) => self.fire(now, timer),
                Due::Spread => {
                    self.spreading = false;
                    let spread = self.foca.gossip(&mut self.runtime);
                    self.settle(now, spread);
                }
                Due::TellSuspect(node) => self.tell_suspect(now, node),
                Due::Announce => self.announce(now),
                Due::Overdue(node) => {
                    // Each of the two nodes has to dial the other one.
                    let link = 2 * allowance::for_exchange((self.round_trips)(node));
                    self.timers.push(now + link, Due::GiveUp(node));
                }
                Due::GiveUp(node) => self.members.give_up(node, now),
            }
        }
    }

    fn fire(&mut self, now: Instant, timer: Timer<Identity>) {
        match &timer {
            Timer::ProbeRandomMember(_) => {
                if let Some(probe) = self.probe.take() {
                    self.health.note(probe.sign());
                }
            }
            Timer::ChangeSuspectToDown { member_id, incarnation, .. } => {
                let node = member_id.node;
                let same = |suspicion: &&Suspicion| {
                    suspicion.of == *member_id && suspicion.refutations == *incarnation
                };
                if let Some(suspicion) = self.suspicions.get(&node).filter(same) {
                    let heard = self.heard.get(&node).copied();
                    let at = suspicion.believed_at(self.objection_time(node), self.health, heard);
                    if now < at {
                        return self.timers.push(at, Due::Foca(timer));
                    }
                    self.suspicions.remove(&node);
                }
            }
            Timer::SendIndirectProbe { .. }
            | Timer::PeriodicAnnounce(_)
            | Timer::PeriodicAnnounceDown(_)
            | Timer::PeriodicGossip(_)
            | Timer::RemoveDown(_) => {}
        }
        let handled = self.foca.handle_timer(timer, &mut self.runtime);
        self.settle(now, handled);
    }

    fn tell_suspect(&mut self, now: Instant, node: NodeId) {
        let Some(suspicion) = self.suspicions.get(&node).copied() else { return };
        let still = self
            .known(node)
            .is_some_and(|member| member.state() == State::Suspect && *member.id() == suspicion.of);
        if still {
            self.mail.push((node, Mail::Suspected { refutations: suspicion.refutations }));
            self.timers.push(now + TELL_SUSPECT, Due::TellSuspect(node));
        }
    }

    fn round_trip(&self, node: NodeId) -> Duration {
        (self.round_trips)(node).unwrap_or_default()
    }

    /// How long a suspected node has to refute the suspicion, provided that this node is healthy.
    fn objection_time(&self, node: NodeId) -> Duration {
        self.config.suspicion.max(6 * self.round_trip(node))
    }
}

impl fmt::Debug for Swim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Swim")
            .field("me", self.me())
            .field("health", &self.health)
            .field("probe", &self.probe)
            .field("suspicions", &self.suspicions)
            .finish_non_exhaustive()
    }
}
