//! Finds dead peers: a late beat starts a probe, a failed probe a suspicion, and an unrefuted suspicion ends in
//! the verdict.
//!
//! A beat only saves a probe. A ward that sends none, because it is older or sees another ring, is probed instead.

use std::time::Duration;

use swarm_model::id::NodeId;
use tokio::time::Instant;

use super::{Due, FANOUT, Mail, Swim};
use crate::gossip::codec::Message;
use crate::gossip::health::Sign;
use crate::gossip::members::Liveness;
use crate::gossip::probe::{DOUBT, Probe, Suspicion};
use crate::gossip::roster::Claim;

/// One beat in this many comes with a visit to a neighbour, in turn.
const VISIT: usize = 6;
/// Interval at which a suspected node is notified again.
const TELL_SUSPECT: Duration = Duration::from_millis(200);
/// Maximum number of concurrent probes. Each may need a handshake.
const PROBES: usize = 64;
/// A peer that was heard within this time still has its connections.
const CONNECTED: Duration = Duration::from_secs(60);

impl Swim {
    fn round_trip(&self, node: NodeId) -> Duration {
        (self.round_trips)(node).unwrap_or_default()
    }

    /// Sends a beat, but only while this node hears its ward. The watcher thus also finds a node that can send and
    /// not receive, and stands in for a node that is too slow to judge its ward.
    pub(super) fn beat(&mut self, now: Instant) {
        let Some((watcher, ward)) = self.rings().watcher().zip(self.rings().ward()) else { return };
        let interval = self.config.beat_interval;
        self.timers.push(crate::tick::align(now + interval), Due::Beat);
        if self.heard.get(&ward).is_none_or(|at| now >= *at + interval * 3 / 2) {
            return;
        }
        self.mail.push((watcher, Mail::Beat));
        // The first beat visits all neighbours, so that their connections exist before they are needed.
        if self.beats.is_multiple_of(VISIT) {
            let others = self.rings().neighbours();
            let turn = self.beats / VISIT % others.len().max(1);
            let count = if self.beats == 0 { others.len() } else { 1 };
            self.mail.extend(others.iter().skip(turn).take(count).map(|node| (*node, Mail::Visit)));
        }
        self.beats = self.beats.wrapping_add(1);
    }

    pub(crate) fn handle_beat(&mut self, now: Instant, from: NodeId) {
        self.heard.insert(from, now);
        self.correct(from);
        if self.rings().ward() == Some(from) && self.is(from, Liveness::Alive) {
            self.probes.remove(&from);
            self.health.note(Sign::ProbeAnswered);
            self.expect_beat(now);
        }
    }

    pub(super) fn expect_beat(&mut self, now: Instant) {
        if self.rings().count() > 0 {
            let slack = self.health.stretch(self.config.probe_timeout / 2);
            self.timers.reset(now + self.config.beat_interval + slack, Due::Watch);
        }
    }

    /// Probes the ward and its ward. Each suspect extends the search by two nodes, so a long row of dead nodes
    /// takes logarithmic time.
    pub(super) fn watch(&mut self, now: Instant) {
        let (mut wanted, mut targets) = (2, Vec::new());
        for node in self.rings().peers().rev() {
            targets.push(node);
            wanted += if self.is(node, Liveness::Suspect) { 2 } else { -1 };
            if wanted == 0 {
                break;
            }
        }
        for node in targets {
            self.probe(now, node);
        }
        self.expect_beat(now);
    }

    pub(super) fn probe(&mut self, now: Instant, node: NodeId) {
        let Some(target) = self.roster.get(node) else { return };
        let is_under_way = self.probes.contains_key(&node) || self.suspicions.contains_key(&node);
        if is_under_way || self.probes.len() >= PROBES {
            return;
        }
        self.probe_number = self.probe_number.wrapping_add(1);
        let number = self.probe_number;
        self.probes.insert(node, Probe::new(target, number));
        self.send(target.id, Message::Ping(number), &[]);
        let (near, far) = (self.config.probe_timeout, self.round_trip(node));
        let is_connected = self.heard.get(&node).is_some_and(|at| now < *at + CONNECTED);
        let queued = self.crowd() / if is_connected { 4 } else { 2 };
        let (direct, whole) = (near.max(far * 3) + queued, (near * 2).max(far * 7) + queued * 2);
        self.timers.push(now + self.health.stretch(direct), Due::AskHelpers(node, number));
        self.timers.push(now + self.health.stretch(whole), Due::EndProbe(node, number));
    }

    fn take_probe(&mut self, node: NodeId, number: u8) -> Option<Probe> {
        self.probes.get(&node).filter(|probe| probe.number == number)?;
        self.probes.remove(&node)
    }

    fn helpers(&self, node: NodeId) -> Vec<Claim> {
        let others = self.rings().neighbours().into_iter().filter_map(|it| self.roster.get(it));
        let able = others.filter(|it| it.id.node != node && it.liveness == Liveness::Alive);
        able.take(FANOUT).collect()
    }

    pub(super) fn ask_helpers(&mut self, node: NodeId, number: u8) {
        let Some(mut probe) = self.take_probe(node, number) else { return };
        let target = probe.target.id;
        self.send(target, Message::Ping(number), &[]);
        for helper in self.helpers(node) {
            self.send(helper.id, Message::PingReq { target, probe_number: number }, &[]);
            probe.asked();
        }
        self.probes.insert(node, probe);
    }

    pub(crate) fn handle_heard(&mut self, number: u8) {
        self.probes.values_mut().for_each(|probe| probe.heard(number));
    }

    /// Ends a probe that `node` has answered, directly or through a helper.
    pub(super) fn answered(&mut self, node: NodeId, number: u8) {
        if self.take_probe(node, number).is_some() {
            self.health.note(Sign::ProbeAnswered);
            self.timers.cancel(&Due::AskHelpers(node, number));
            self.timers.cancel(&Due::EndProbe(node, number));
        }
    }

    pub(super) fn end_probe(&mut self, now: Instant, node: NodeId, number: u8) {
        let Some(probe) = self.take_probe(node, number) else { return };
        // Concurrent probes have the same helpers, whose silence counts once.
        if self.suspicions.values().all(|other| other.since != now) {
            self.health.note(probe.failure());
        }
        let claim = Claim { liveness: Liveness::Suspect, ..probe.target };
        self.accept(now, claim);
        if self.roster.get(node) == Some(claim) {
            self.suspicions.insert(node, Suspicion { claim, since: now });
            self.timers.reset(now, Due::Suspicion(node));
            self.timers.reset(now, Due::Watch);
        }
    }

    /// Notifies a suspect again, also through helpers, or declares it down if its time is up.
    pub(super) fn follow_suspicion(&mut self, now: Instant, node: NodeId) {
        let Some(suspicion) = self.suspicions.remove(&node) else { return };
        if self.roster.get(node) != Some(suspicion.claim) {
            return;
        }
        let heard = self.heard.get(&node).copied();
        let end = suspicion.believed_at(self.objection_time(node), self.health, heard);
        if now < end {
            self.suspicions.insert(node, suspicion);
            self.timers.push(end.min(now + TELL_SUSPECT), Due::Suspicion(node));
            let request = Message::PingReq { target: suspicion.claim.id, probe_number: 0 };
            for helper in self.helpers(node) {
                self.send(helper.id, request, &[suspicion.claim]);
            }
        } else {
            self.accept(now, Claim { liveness: Liveness::Down, ..suspicion.claim });
            // A node that hears nobody keeps its verdict to itself.
            if self.heard.values().all(|at| *at < suspicion.since) {
                self.news.remove(&node);
            }
        }
        self.correct(node);
    }

    /// How long a suspected node has to refute the suspicion, provided that this node is healthy. More nodes have
    /// more mishaps, so the time grows by a quarter with each doubling from 32 nodes on. In a crowd, the suspicion
    /// also needs time to get ahead of the verdict, or all nodes would dial the suspect (`hear_verdict`).
    fn objection_time(&self, node: NodeId) -> Duration {
        let usual = self.config.suspicion * (self.rings().count() + 1).ilog2().max(4) / 4;
        let usual = usual + self.crowd() / 2;
        match (self.round_trips)(node) {
            Some(round_trip) => usual.max(round_trip * 6),
            None if self.heard.contains_key(&node) => usual,
            // The node may be far away, and each side has to dial first.
            None => usual * DOUBT,
        }
    }
}
