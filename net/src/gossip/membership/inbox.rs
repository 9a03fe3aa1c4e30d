//! Answers the packets of other nodes, and their claims about this node.

use std::net::SocketAddr;
use std::time::Duration;

use swarm_model::id::NodeId;
use tokio::time::Instant;

use super::{Due, Mail, Swim};
use crate::gossip::codec::{self, CLAIMS_PER_PACKET, Header, Message};
use crate::gossip::health::Sign;
use crate::gossip::identity::Identity;
use crate::gossip::members::Liveness;
use crate::gossip::roster::Claim;

/// Minimum time between two changes of this node's identity, and between two announcements to a peer.
const PAUSE: Duration = Duration::from_millis(100);

impl Swim {
    /// Handles a header and its claims. The certificate proves that `from` sent them.
    pub(crate) fn handle_packet(&mut self, now: Instant, from: NodeId, packet: &[u8]) {
        let (Header { src, refutations, dst, message }, claims) = match codec::decode(packet) {
            Ok(read) if read.0.src.node == from && from != self.me.node => read,
            Ok(_) => return tracing::debug!(peer = %from, "gossip in another node's name dropped"),
            Err(error) => return tracing::debug!(peer = %from, %error, "malformed gossip dropped"),
        };
        self.heard.insert(from, now);
        if let Some(known) = self.roster.get(from).filter(|known| known.id.wins(&src)) {
            self.mail.push((from, Mail::Superseded { bump: known.id.bump }));
            return;
        }
        if dst != self.me && message != Message::Announce {
            self.announce_to(now, src);
            if dst.incarnation != self.me.incarnation {
                return;
            }
        }
        self.accept(now, Claim { id: src, refutations, liveness: Liveness::Alive });
        if message == Message::TurnUndead {
            if dst == self.me {
                self.come_back(now);
            }
            // Without a new identity, two nodes could call each other dead forever.
            if dst != self.me {
                self.send(src, Message::Gossip, &[]);
                self.correct(from);
            }
            return;
        }
        self.correct(from);
        if !self.is(from, Liveness::Down) {
            for claim in claims {
                let was_active = self.roster.get(claim.id.node).is_some_and(|it| it.is_active());
                if was_active && !claim.is_active() {
                    self.hear_verdict(now, claim);
                } else {
                    self.hear_of(now, claim);
                }
            }
            self.answer(src, message);
        }
    }

    /// A verdict may come from the other side of a partition that has just healed. It therefore only counts once
    /// the node has been suspected on this side for long enough to object.
    fn hear_verdict(&mut self, now: Instant, verdict: Claim) {
        let (node, suspicion) = (verdict.id.node, Claim { liveness: Liveness::Suspect, ..verdict });
        self.accept(now, suspicion);
        if self.roster.get(node) == Some(suspicion) {
            let grace = self.config.suspicion / 2 + self.news_pause() * 2;
            let due = self.members.since(node).unwrap_or(now) + grace;
            self.timers.reset(due.max(now), Due::Believe(verdict));
            // Over several hops, the suspicion and its refutation would take longer than the grace.
            if due > now && !self.is_small() {
                self.correct(node);
            }
        }
    }

    fn answer(&mut self, src: Identity, message: Message) {
        match message {
            Message::Ping(number) => self.send(src, Message::Ack(number), &[]),
            Message::Ack(number) => self.answered(src.node, number),
            Message::PingReq { target, probe_number } => {
                self.mail.push((src.node, Mail::Heard { probe: probe_number }));
                self.forward(
                    target,
                    target.node,
                    Message::IndirectPing { origin: src, probe_number },
                );
            }
            Message::IndirectPing { origin, probe_number } => {
                self.send(src, Message::IndirectAck { target: origin, probe_number }, &[]);
            }
            Message::IndirectAck { target, probe_number } => {
                self.forward(target, src.node, Message::ForwardedAck { origin: src, probe_number });
            }
            Message::ForwardedAck { origin, probe_number } => {
                self.answered(origin.node, probe_number);
            }
            Message::Announce => {
                // With a part of a long list, the peer would dial the wrong neighbours. It pulls the whole list.
                let fits = self.rings().count() <= CLAIMS_PER_PACKET;
                let active = self.roster.claims().filter(|it| fits && it.is_active());
                let claims: Vec<Claim> = active.collect();
                self.send(src, Message::Feed, &claims);
            }
            Message::Feed | Message::Gossip | Message::TurnUndead => {}
        }
    }

    /// The claim about the `probed` node takes a suspicion there, and its refutation back.
    fn forward(&mut self, to: Identity, probed: NodeId, message: Message) {
        if to.node != self.me.node {
            let claim = self.roster.get(probed);
            self.send(to, message, claim.as_slice());
        }
    }

    /// Tells `node` if it counts as suspected or down, so that it can object.
    pub(super) fn correct(&mut self, node: NodeId) {
        let Some(Claim { id, refutations, liveness }) = self.roster.get(node) else { return };
        match liveness {
            Liveness::Alive => {}
            Liveness::Suspect => self.mail.push((node, Mail::Suspected { refutations })),
            Liveness::Down => self.send(id, Message::TurnUndead, &[]),
        }
    }

    /// Handles a report by `from` that an earlier process of this node used the number `bump`. The bump is a
    /// counter that orders a node's identities. This node chooses a higher bump and answers with its new identity.
    pub(crate) fn handle_superseded(&mut self, now: Instant, from: NodeId, bump: u32) {
        if bump >= self.me.bump && self.renew(now, bump) {
            self.introduce(from);
        }
    }

    /// Handles a notice that `from` suspects this node. Sends a refutation to `from` and to other nodes.
    pub(crate) fn handle_suspected(&mut self, now: Instant, from: NodeId, refutations: u16) {
        self.refute(now, refutations);
        if self.refutations > refutations {
            self.introduce(from);
        }
    }

    /// Sends this node's identity to `node`, whose own identity may be unknown.
    pub(super) fn introduce(&mut self, node: NodeId) {
        let known = self.roster.get(node).map(|claim| claim.id);
        if let Some(peer) = known.or_else(|| self.announcer.seed(node)) {
            self.send(peer, Message::Announce, &[]);
        }
    }

    pub(super) fn refute(&mut self, now: Instant, suspected_at: u16) {
        match suspected_at.checked_add(1) {
            Some(next) if next > self.refutations => {
                self.refutations = next;
                self.health.note(Sign::Suspected);
                self.pass_on(self.me.node);
            }
            Some(_) => {}
            None => self.come_back(now),
        }
    }

    /// Takes a new identity, because versions before 0.12 never accept a dead one again.
    pub(super) fn come_back(&mut self, now: Instant) {
        if self.renew(now, self.me.bump) {
            tracing::info!(bump = self.me.bump, "peers considered this node down; it has returned");
        }
    }

    /// Changes this node's address to `addr`.
    pub(crate) fn relocate(&mut self, now: Instant, addr: SocketAddr) {
        if self.me.addr != addr
            && let Some(above) = self.me.above(self.me.bump)
        {
            self.change_identity(Identity { addr, ..above });
            self.announcer.restart();
            self.arm_announcer(now);
        }
    }

    /// Takes an identity above `bump`, unless the last change was just now. Returns whether it did.
    fn renew(&mut self, now: Instant, bump: u32) -> bool {
        let may = self.renewed.is_none_or(|at| now >= at + PAUSE);
        let Some(above) = self.me.above(bump).filter(|_| may) else { return false };
        self.renewed = Some(now);
        self.change_identity(above);
        true
    }

    /// Drops the probes and suspicions too, because peers may have ignored the previous identity.
    pub(super) fn change_identity(&mut self, identity: Identity) {
        (self.me, self.refutations) = (identity, 0);
        self.probes.clear();
        self.suspicions.clear();
        self.pass_on(identity.node);
    }

    fn announce_to(&mut self, now: Instant, peer: Identity) {
        if self.announced.get(&peer.node).is_none_or(|at| now >= *at + PAUSE) {
            self.announced.insert(peer.node, now);
            self.send(peer, Message::Announce, &[]);
        }
    }
}
