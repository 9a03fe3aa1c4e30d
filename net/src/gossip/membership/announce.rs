//! Contacts the peers that are on the member list but that gossip does not see as alive. Peers are missing in this
//! way at startup, after a partition and after a restart.
//!
//! Each round announces this node to a few of the missing peers. The pause between rounds doubles up to a limit.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use rand::prelude::IteratorRandom;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use swarm_model::id::NodeId;
use tokio::time::Instant;

use super::{Due, FANOUT, Identity, Swim};
use crate::gossip::members::MemberInfo;

const FIRST_PAUSE: Duration = Duration::from_millis(100);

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

    pub(super) fn remove(&mut self, node: NodeId) {
        self.seeds.remove(&node);
    }
}

impl Swim {
    /// Sets the expected peers from the member list; replaces the earlier list.
    pub(crate) fn seed_peers(&mut self, now: Instant, peers: Vec<(NodeId, SocketAddr)>) {
        let me = self.me().node;
        let wanted = |(node, _): &(NodeId, _)| *node != me && !self.members.is_forgotten(*node);
        self.announcer.seeds = peers.into_iter().filter(wanted).collect();
        let patience = self.first_word();
        for (node, addr) in self.announcer.seeds.clone() {
            if self.members.expect(node, addr, now) {
                self.timers.push(now + patience, Due::Overdue(node));
                self.announcer.restart();
                if self.announcer.armed {
                    self.timers.retain(|due| !matches!(due, Due::Announce));
                    self.announcer.armed = false;
                }
            }
        }
        if !self.announcer.armed {
            self.announce(now);
        }
    }

    /// The time that an expected peer has for its first packet, on a LAN.
    fn first_word(&self) -> Duration {
        self.config.probe_interval + 2 * self.config.suspicion
    }

    /// Takes `nodes` out of the protocol, and expects the nodes that were out of it until now.
    pub(crate) fn set_unprobed(&mut self, now: Instant, nodes: &BTreeMap<NodeId, MemberInfo>) {
        let back = self.members.set_unprobed(nodes);
        for node in nodes.keys().chain(&back) {
            self.drop_state(now, *node);
        }
        for node in back {
            self.timers.push(now + 2 * self.first_word(), Due::Overdue(node));
            self.announcer.restart();
        }
        self.arm_announcer(now);
    }

    /// The expected peers that are not alive. For each peer, returns the identity to which announcements must be
    /// sent.
    fn absent(&self) -> Vec<Identity> {
        let seeds = self.announcer.seeds.keys().filter(|node| !self.members.is_outside(**node));
        let absent = |node: &NodeId| match self.known(*node) {
            Some(member) if member.state() == foca::State::Down => Some(*member.id()),
            Some(_) => None,
            None => self.announcer.seed(*node),
        };
        seeds.filter_map(absent).collect()
    }

    /// Runs one round. If a node is still missing, schedules the next round.
    pub(super) fn announce(&mut self, now: Instant) {
        // `armed` means that a round is scheduled. Set it here, so that the calls in this round do not schedule
        // another round.
        self.announcer.armed = true;
        let absent = self.absent();
        for peer in absent.into_iter().sample(&mut self.announcer.rng, FANOUT) {
            let announced = self.foca.announce(peer, &mut self.runtime);
            self.settle(now, announced);
        }
        self.announcer.armed = false;
        self.announcer.pause = (self.announcer.pause * 2).min(self.announcer.longest);
        self.arm_announcer(now);
    }

    /// Schedules the next round if a node is missing and no round is scheduled yet.
    pub(super) fn arm_announcer(&mut self, now: Instant) {
        if self.announcer.armed || self.absent().is_empty() {
            return;
        }
        self.announcer.armed = true;
        let jitter = self.announcer.rng.random_range(0.8..1.2);
        self.timers.push(now + self.announcer.pause.mul_f64(jitter), Due::Announce);
    }
}
