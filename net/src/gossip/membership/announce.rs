//! Contacts the peers that are on the member list but that gossip does not see as alive. Peers are missing in this
//! way at startup, after a partition and after a restart.
//!
//! Each round announces this node to a few of the missing peers. The pause between rounds doubles up to a limit.
//! In a large cluster, only the two nodes next to a missing peer look for it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use rand::prelude::IteratorRandom;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use swarm_model::id::NodeId;
use swarm_model::ordering::OrderBy as _;
use tokio::time::Instant;

use super::{Due, FANOUT, Identity, Swim};
use crate::gossip::members::MemberInfo;

const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// In a crowd, a new member has this long to open its port and to announce itself, before its neighbours dial it.
const NEWCOMER: Duration = Duration::from_secs(1);
/// In a crowd, the first rounds choose among this many peers, the nearest on the ring.
const NEAREST: usize = 4;
/// The time that an expected peer has for its first packet, on a LAN.
const FIRST_WORD: Duration = Duration::from_millis(2500);
/// In a large cluster, the news of that packet has this many rounds to reach this node.
const ROUNDS: u32 = 40;

/// Known peers and the pause until the next round.
#[derive(Debug)]
pub(super) struct Announcer {
    seeds: BTreeMap<NodeId, SocketAddr>,
    pause: Duration,
    longest: Duration,
    armed: bool,
    rng: StdRng,
}

impl Announcer {
    pub(super) fn new(longest: Duration, seed: u64) -> Self {
        let rng = StdRng::seed_from_u64(seed.rotate_left(32));
        Self { seeds: BTreeMap::new(), pause: FIRST_PAUSE, longest, armed: false, rng }
    }

    /// A placeholder identity for the expected peer `node`, with its address but with an unknown incarnation.
    pub(super) fn seed(&self, node: NodeId) -> Option<Identity> {
        self.seeds.get(&node).map(|addr| Identity::unknown(node, *addr))
    }

    /// Resets the back-off, so that the next round comes soon.
    pub(super) fn restart(&mut self) {
        self.pause = FIRST_PAUSE;
    }

    /// Among how many of the nearest peers the next round chooses. The number grows with the pause.
    fn reach(&self) -> usize {
        if self.pause >= self.longest {
            return usize::MAX;
        }
        let steps = usize::try_from(self.pause.as_millis() / FIRST_PAUSE.as_millis());
        steps.map_or(usize::MAX, |it| (it * it / 4).max(NEAREST))
    }

    pub(super) fn remove(&mut self, node: NodeId) {
        self.seeds.remove(&node);
    }
}

impl Swim {
    /// Sets the expected peers from the member list; replaces the earlier list.
    pub(crate) fn seed_peers(&mut self, now: Instant, peers: Vec<(NodeId, SocketAddr)>) {
        let me = self.me.node;
        let wanted = |(node, _): &(NodeId, _)| *node != me && !self.members.is_forgotten(*node);
        self.announcer.seeds = peers.into_iter().filter(wanted).collect();
        let seeds = self.announcer.seeds.iter();
        let new = seeds.filter(|(node, addr)| self.members.expect(**node, **addr, now));
        let new: Vec<NodeId> = new.map(|(node, _)| *node).collect();
        let overdue = now + self.first_word();
        for node in &new {
            self.timers.push(overdue, Due::Overdue(*node));
        }
        if !new.is_empty() && !self.crowd().is_zero() && self.rings().count() > 0 {
            self.announcer.pause = NEWCOMER;
            self.arm_announcer(now);
        } else if !new.is_empty() {
            self.announcer.restart();
            self.timers.cancel(&Due::Announce);
            self.announcer.armed = false;
        }
        if !self.announcer.armed {
            self.announce(now);
        }
    }

    fn first_word(&self) -> Duration {
        if self.is_small() { FIRST_WORD } else { FIRST_WORD + self.news_pause() * ROUNDS }
    }

    /// Takes `nodes` out of the protocol, and expects the nodes that were out of it until now.
    pub(crate) fn set_unprobed(&mut self, now: Instant, nodes: &BTreeMap<NodeId, MemberInfo>) {
        let back = self.members.set_unprobed(nodes);
        for node in nodes.keys().chain(&back) {
            self.drop_state(*node);
        }
        for node in back {
            self.timers.push(now + 2 * self.first_word(), Due::Overdue(node));
            self.announcer.restart();
        }
        if self.absent().next().is_some() {
            self.arm_announcer(now);
        }
    }

    /// The expected peers that are down or unknown.
    pub(crate) fn absent(&self) -> impl Iterator<Item = NodeId> {
        self.announcer.seeds.keys().copied().filter(|node| {
            self.roster.get(*node).is_none_or(|claim| !claim.is_active())
                && !self.members.is_outside(*node)
        })
    }

    /// Runs one round. If a node is missing, schedules the next round.
    pub(super) fn announce(&mut self, now: Instant) {
        self.announcer.armed = false;
        let mut absent: Vec<NodeId> = self.absent().collect();
        if absent.is_empty() {
            return;
        }
        absent.retain(|node| self.is_small() || self.rings().is_adjacent(*node));
        // A new node needs connections to the nearest peers anyway.
        if !self.crowd().is_zero() {
            absent.order_by_key(|node| self.rings().distance(*node));
            absent.truncate(self.announcer.reach());
        }
        for node in absent.into_iter().sample(&mut self.announcer.rng, FANOUT) {
            self.introduce(node);
        }
        self.announcer.pause = (self.announcer.pause * 2).min(self.announcer.longest);
        self.arm_announcer(now);
    }

    /// Schedules a round, unless one is scheduled.
    pub(super) fn arm_announcer(&mut self, now: Instant) {
        if self.announcer.armed {
            return;
        }
        self.announcer.armed = true;
        let jitter = self.announcer.rng.random_range(0.8..1.2);
        self.timers.push(now + self.announcer.pause.mul_f64(jitter), Due::Announce);
    }
}
