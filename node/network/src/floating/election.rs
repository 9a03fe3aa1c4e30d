//! One node's part in the election for one floating address, after VRRP (RFC 9568). Pure.
//!
//! Advertisements make the election fast and orderly. Probes of the LAN keep it correct without them.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use ring::digest::{SHA256, digest};
use swarm_model::id::NodeId;

use super::advert::{Act, Advert, as_ipv6};
use crate::kernel::Ethernet;

/// The time between two advertisements of a holder.
pub(super) const INTERVAL: Duration = Duration::from_millis(300);
/// The kernel removes an address that was not renewed for this long.
pub(super) const LIFETIME: Duration = Duration::from_secs(2);
/// After this silence, the path to the holder is checked, so that its tasks are avoided when the address moves.
const OVERDUE: Duration = Duration::from_millis(400);
/// After this silence, the other nodes claim the address.
const TAKEOVER: Duration = Duration::from_secs(1);
/// The number of probes before a takeover, and the time for the answer to each.
const PROBES: u8 = 3;
const PROBE_PAUSE: Duration = Duration::from_millis(70);
/// A new holder announces the address in this many intervals, and later once in `REFRESH` intervals.
const ANNOUNCEMENTS: u32 = 5;
const REFRESH: u32 = 32;
/// The intervals after which a first holder outranks a node that starts behind a switch port that still blocks.
const SETTLED: u32 = 200;

/// What the node has to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Output {
    /// Add the address to its interface, or renew its lifetime.
    Hold,
    /// Remove the address from its interface.
    Drop,
    /// Ask the LAN who has the address.
    Probe,
    /// Tell the LAN that the address is here.
    Announce,
    /// Tell the other nodes.
    Advertise(Advert),
    /// Check the path to this node.
    Suspect(NodeId),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    /// This other node holds the address.
    Following(NodeId),
    /// The node claims the address with this many probes, unless it hears of a holder first.
    Waiting(u8),
    /// This many probes are left.
    Claiming(u8),
    /// `beats` counts the intervals since the last series of announcements began.
    Holding { beats: u32, doubt: Doubt },
}

/// How a holder reacts to another machine that uses the address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Doubt {
    None,
    /// Until then, advertisements can settle the conflict.
    Until(Instant),
    /// A probe is under way. If it is answered, the holder gives up.
    Probing,
}

/// The state of a node that is able to hold the address.
#[derive(Debug)]
pub(super) struct Election {
    own: NodeId,
    address: IpAddr,
    role: Role,
    /// The term in which this node holds the address, or would take it.
    term: u32,
    next: Instant,
    occupant: Option<Ethernet>,
}

impl Election {
    /// `is_held` says whether an earlier process has left the address on the interface.
    pub(super) fn new(own: NodeId, address: IpAddr, is_held: bool, now: Instant) -> Self {
        let role = Role::Holding { beats: 0, doubt: Doubt::None };
        let mut election = Self { own, address, role, term: 0, next: now, occupant: None };
        if !is_held {
            election.wait(now + TAKEOVER, PROBES);
        }
        election
    }

    pub(super) fn is_holder(&self) -> bool {
        matches!(self.role, Role::Holding { .. })
    }

    /// The machine that uses the address without advertising it.
    pub(super) fn occupant(&self) -> Option<Ethernet> {
        self.occupant
    }

    /// When [`Self::tick`] is due.
    pub(super) fn next(&self) -> Instant {
        self.next
    }

    /// The lower rank wins. Each address has another order, which spreads the addresses over the nodes.
    fn rank(&self, node: NodeId) -> (u8, NodeId) {
        let both = [node.raw().to_be_bytes(), as_ipv6(self.address).octets()];
        (digest(&SHA256, both.as_flattened()).as_ref()[0], node)
    }

    /// Up to 0.1 s by rank, so that usually only one node claims the address.
    fn skew(&self) -> Duration {
        Duration::from_micros(400) * u32::from(self.rank(self.own).0)
    }

    fn wait(&mut self, until: Instant, probes: u8) {
        (self.role, self.next) = (Role::Waiting(probes), until + self.skew());
    }

    fn advert(&self, act: Act) -> Output {
        Output::Advertise(Advert { act, term: self.term })
    }

    /// Gives the address up, if this node holds it.
    pub(super) fn resign(&mut self, now: Instant) -> Vec<Output> {
        let was_holder = self.is_holder();
        self.wait(now + TAKEOVER, PROBES);
        if was_holder { vec![Output::Drop, self.advert(Act::Releases)] } else { Vec::new() }
    }

    /// Does what is due. `beat` is the start of the next interval, which all addresses of a node share.
    pub(super) fn tick(&mut self, now: Instant, beat: Instant) -> Vec<Output> {
        if now < self.next {
            return Vec::new();
        }
        match self.role {
            Role::Following(holder) => {
                self.wait(now + (TAKEOVER - OVERDUE), PROBES);
                vec![Output::Suspect(holder)]
            }
            Role::Waiting(left) | Role::Claiming(left @ 1..) => {
                (self.role, self.next) = (Role::Claiming(left - 1), now + PROBE_PAUSE);
                vec![Output::Probe, self.advert(Act::Claims)]
            }
            // The process has stalled for so long that another node may have the address.
            Role::Claiming(0) | Role::Holding { .. } if now + INTERVAL >= self.next + LIFETIME => {
                let outputs = self.resign(now);
                self.wait(now, PROBES);
                outputs
            }
            Role::Claiming(0) => self.hold(0, Doubt::None, now, beat),
            Role::Holding { beats, doubt } => self.hold(beats, doubt, now, beat),
        }
    }

    fn hold(
        &mut self,
        mut beats: u32,
        mut doubt: Doubt,
        now: Instant,
        beat: Instant,
    ) -> Vec<Output> {
        self.term = self.term.max(u32::from(beats >= SETTLED));
        let mut outputs = vec![Output::Hold, self.advert(Act::Holds)];
        match doubt {
            Doubt::Until(end) if now >= end => {
                doubt = Doubt::Probing;
                outputs.push(Output::Probe);
            }
            Doubt::Probing => (beats, doubt) = (0, Doubt::None),
            Doubt::None | Doubt::Until(_) => {}
        }
        if beats < ANNOUNCEMENTS || beats.is_multiple_of(REFRESH) {
            outputs.push(Output::Announce);
        }
        self.role = Role::Holding { beats: beats.wrapping_add(1), doubt };
        (self.next, self.occupant) = (beat, None);
        outputs
    }

    /// Handles an advertisement of another node.
    pub(super) fn hear(&mut self, from: NodeId, advert: Advert, now: Instant) -> Vec<Output> {
        // The later term wins, so a holder that was cut off does not take the address back.
        let loses = || (advert.term, self.rank(self.own)) > (self.term, self.rank(from));
        match (self.role, advert.act) {
            (role, Act::Holds) if !matches!(role, Role::Holding { .. }) || loses() => {
                let outputs = if self.is_holder() { self.resign(now) } else { Vec::new() };
                (self.role, self.next) = (Role::Following(from), now + OVERDUE);
                (self.term, self.occupant) = (advert.term.saturating_add(1), None);
                return outputs;
            }
            // Clients may have learned the other node's MAC address.
            (Role::Holding { doubt, .. }, Act::Holds | Act::Releases) => {
                self.role = Role::Holding { beats: 0, doubt };
            }
            (Role::Following(holder), Act::Releases) if holder == from => self.wait(now, 1),
            (Role::Waiting(_) | Role::Claiming(_), Act::Claims) if loses() => {
                self.wait(now + TAKEOVER, PROBES);
            }
            _ => {}
        }
        Vec::new()
    }

    /// Handles a packet in which another machine of the LAN uses the address. `own` is this node's MAC address.
    pub(super) fn notice(&mut self, user: Ethernet, own: Ethernet, now: Instant) -> Vec<Output> {
        match self.role {
            Role::Holding { beats, doubt: Doubt::None } => {
                // Two holders that probed at the same time would both give up.
                let patience = if own < user { TAKEOVER } else { 2 * TAKEOVER };
                self.role = Role::Holding { beats, doubt: Doubt::Until(now + patience) };
            }
            Role::Claiming(_) | Role::Holding { doubt: Doubt::Probing, .. } => {
                self.occupant = Some(user);
                return self.resign(now);
            }
            Role::Following(_) | Role::Waiting(_) | Role::Holding { .. } => {}
        }
        Vec::new()
    }
}
