//! Handles messages from other nodes. A message is either a packet for foca, the library that implements the
//! membership protocol SWIM, or a notice. A notice reports an earlier process of this node, says that the sender
//! suspects this node, or confirms a request to help with a probe.
//!
//! The module `outputs` sends the packets that foca produces in response.

use std::net::SocketAddr;
use std::time::Duration;

use foca::{Message, State, Timer};
use swarm_model::id::NodeId;
use tokio::time::Instant;

use super::{Due, Mail, Swim};
use crate::gossip::codec::take_header;
use crate::gossip::identity::Identity;

/// Minimum time between two changes of this node's identity, and between two announcements to a peer.
const PAUSE: Duration = Duration::from_millis(100);

impl Swim {
    /// Handles a foca packet. The certificate proves that `from` sent it.
    pub(crate) fn handle_packet(&mut self, now: Instant, from: NodeId, packet: &[u8]) {
        let mut news = packet;
        let header = match take_header(&mut news) {
            Ok(header) if header.src.node == from && !self.members.is_outside(from) => header,
            Ok(_) => return tracing::debug!(peer = %from, "gossip in another node's name dropped"),
            Err(error) => return tracing::debug!(peer = %from, %error, "malformed gossip dropped"),
        };
        self.heard.insert(from, now);
        if let Some(known) =
            self.known(from).map(foca::Member::id).filter(|id| id.wins(&header.src))
        {
            let bump = known.bump;
            self.mail.push((from, Mail::Superseded { bump }));
            return;
        }
        if header.dst != *self.me() && header.message != Message::Announce {
            // The packet is addressed to an earlier incarnation of this node, so foca would drop it. Reply with
            // the current identity instead.
            return self.announce_to(now, header.src);
        }
        let mut answered = None;
        match header.message {
            Message::Ack(number) => answered = self.answered(number, Some(header.src)),
            Message::ForwardedAck { probe_number, .. } => {
                answered = self.answered(probe_number, None)
            }
            Message::PingReq { probe_number, .. } => {
                self.mail.push((from, Mail::Heard { probe: probe_number }));
            }
            Message::TurnUndead if !self.may_renew(now) => return,
            Message::TurnUndead
            | Message::Ping(_)
            | Message::IndirectPing { .. }
            | Message::IndirectAck { .. }
            | Message::Announce
            | Message::Feed
            | Message::Gossip
            | Message::Broadcast => {}
        }
        // The updates after the header are about other nodes, and could add nodes that do not exist. Skip the
        // updates if the member list is full.
        let taken = if self.room() == 0 { packet.len() - news.len() } else { packet.len() };
        let handled = self.foca.handle_data(&packet[..taken], &mut self.runtime);
        self.settle(now, handled);
        if let Some(timer) = answered {
            self.fire(now, timer);
        }
    }

    /// Records that the current probe was answered, by its target or through a helper. A helper is another node
    /// that probes the target on behalf of this node.
    ///
    /// Returns the timer for the indirect probe through helpers. foca needs this timer to fire even after the
    /// probe was answered. Firing the timer now saves a later wake-up.
    fn answered(&mut self, number: u8, by: Option<Identity>) -> Option<Timer<Identity>> {
        let probe = self.probe.as_mut().filter(|probe| probe.number == number)?;
        if by.is_some_and(|by| by != probe.target) {
            return None;
        }
        probe.answered();
        let asks_helpers = |due: &Due| matches!(due, Due::Foca(Timer::SendIndirectProbe { .. }));
        match self.timers.take_first(asks_helpers)? {
            Due::Foca(timer) => Some(timer),
            Due::Spread
            | Due::TellSuspect(_)
            | Due::Announce
            | Due::Overdue(_)
            | Due::GiveUp(_) => None,
        }
    }

    pub(crate) fn handle_heard(&mut self, number: u8) {
        if let Some(probe) = self.probe.as_mut() {
            probe.heard(number);
        }
    }

    /// Handles a report by `from` that an earlier process of this node used the number `bump`. The bump is a
    /// counter that orders a node's identities. This node chooses a higher bump and answers with its new identity.
    pub(crate) fn handle_superseded(&mut self, now: Instant, from: NodeId, bump: u32) {
        if bump < self.me().bump || !self.may_renew(now) {
            return;
        }
        let Some(above) = self.me().above(bump) else { return };
        self.change_identity(now, above);
        if let Some(peer) =
            self.known(from).map(|member| *member.id()).or_else(|| self.announcer.seed(from))
        {
            let announced = self.foca.announce(peer, &mut self.runtime);
            self.settle(now, announced);
        }
    }

    /// Handles a notice that `from` suspects this node. Sends a refutation to `from` and to other nodes.
    pub(crate) fn handle_suspected(&mut self, now: Instant, from: NodeId, refutations: u16) {
        let suspect = foca::Member::new(*self.me(), refutations, State::Suspect);
        let applied = self.foca.apply_many(std::iter::once(suspect), false, &mut self.runtime);
        self.settle(now, applied);
        if let Some(peer) = self.known(from).map(|member| *member.id()) {
            let answered = self.foca.announce(peer, &mut self.runtime);
            self.settle(now, answered);
        }
    }

    /// Changes this node's address to `addr`.
    pub(crate) fn relocate(&mut self, now: Instant, addr: SocketAddr) {
        if self.me().addr != addr
            && let Some(above) = self.me().above(self.me().bump)
        {
            self.change_identity(now, Identity { addr, ..above });
            self.announcer.restart();
            self.arm_announcer(now);
        }
    }

    fn may_renew(&mut self, now: Instant) -> bool {
        let may = self.renewed.is_none_or(|at| now >= at + PAUSE);
        if may {
            self.renewed = Some(now);
        }
        may
    }

    fn change_identity(&mut self, now: Instant, identity: Identity) {
        let changed = self.foca.change_identity(identity, &mut self.runtime);
        self.start_over();
        self.settle(now, changed);
    }

    /// Drops the running probe and all suspicions, because they were started under this node's previous identity.
    pub(super) fn start_over(&mut self) {
        self.probe = None;
        self.refutations = 0;
        self.suspicions.clear();
    }

    fn announce_to(&mut self, now: Instant, peer: Identity) {
        let may = self.announced.get(&peer.node).is_none_or(|at| now >= *at + PAUSE);
        if may {
            self.announced.insert(peer.node, now);
            let announced = self.foca.announce(peer, &mut self.runtime);
            self.settle(now, announced);
        }
    }
}
