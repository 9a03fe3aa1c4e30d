//! Raft's timers. The timers send heartbeats while this node leads, and start a campaign when the leader has been
//! silent for the duration of its lease. openraft's own ticker is disabled, because that ticker
//! wakes up five times per heartbeat and adds a random wait after the lease.
//!
//! Campaigns begin with a pre-vote, so a campaign against a leader that is still alive does no harm. Voters take
//! turns: the voter with the lowest id campaigns when the lease expires, and each further voter waits one
//! `stagger` delay longer.

use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use swarm_net::tick;
use swarm_state::mistake::{Mistake, plant};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::contact::Contact;
use crate::gate::Gate;
use crate::lease::Lease;
use crate::machine::Raft;
use crate::roles::Roles;
use crate::timing::{HEARTBEAT, Tuner};
use crate::trust::Trust;
use crate::types::Id;

/// A margin for the fact that two nodes' leases expire at slightly different times, because of message and wake-up
/// latency.
const LEASE_SLACK: Duration = Duration::from_millis(10);
/// After this many failed campaigns in a row, the wait between campaigns stops growing.
const MAX_DOUBLINGS: u32 = 6;
/// The `stagger` delays between the retries of two voters after a split vote. Jitter can undo one of them.
const TURN: u32 = 2;

/// Drives one node's part in elections.
pub(crate) struct Pacemaker {
    pub(crate) raft: Raft,
    pub(crate) roles: Roles,
    pub(crate) is_witness: bool,
    pub(crate) tuner: Tuner,
    pub(crate) lease: Lease,
    pub(crate) contact: Contact,
    pub(crate) trust: Trust,
    pub(crate) gate: Gate,
    pub(crate) random: Random,
    pub(crate) cancel: CancellationToken,
}

/// The duty of this node, which follows from its state in openraft.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Duty {
    /// Send heartbeats.
    Lead,
    /// Campaign when the leader is silent. `rank` is the number of voters that campaign before this node.
    Watch { rank: u32 },
    /// This node is the only voter: become the leader.
    Rule,
    /// Do nothing, because this node has no vote or no peers.
    Rest,
}

impl Pacemaker {
    /// Runs until cancelled, or until openraft has stopped.
    pub(crate) async fn run(mut self) {
        let cancel = self.cancel.clone();
        tokio::select! {
            () = cancel.cancelled() => {}
            () = self.beat() => {}
        }
    }

    async fn beat(&mut self) {
        let mut server = self.roles.clone();
        let mut failures = 0;
        let mut was = Duty::Rest;
        let mut wake = Instant::now();
        let mut candidacy = None;
        let contact = self.contact.clone();
        let mut news = std::pin::pin!(contact.changed());
        loop {
            // The gate is shut while this replica may have lost records. Such a replica never leads, so it needs
            // no timers.
            self.gate.opened().await;
            let duty = duty(&server.borrow_watched(), self.is_witness);
            if duty != was {
                if was == Duty::Lead {
                    // A deposed leader gives the node that deposed it time to win.
                    self.contact.expect_leader(self.tuner.election_time());
                }
                was = duty;
                failures = 0;
                wake = self.first_wake(duty);
            }
            // After its pre-vote, a campaign most likely fails by a split vote. Its retry keeps the order.
            let vote = {
                let server = server.borrow_watched();
                (server.state == ServerState::Candidate).then_some(server.vote)
            };
            if let Duty::Watch { rank } = duty
                && vote.is_some()
                && vote != candidacy
            {
                candidacy = vote;
                wake += self.tuner.timing().stagger() * (TURN * rank);
            }
            tokio::select! {
                biased;
                changed = server.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                () = &mut news => {
                    news.set(contact.changed());
                    if let Duty::Watch { rank } = duty {
                        (failures, wake) = (0, self.lease_end(rank));
                    }
                }
                () = sleep_until(wake), if duty != Duty::Rest => {
                    if !self.gate.is_open() {
                        continue;
                    }
                    let Some(next) = self.act(duty, wake, &mut failures).await else { return };
                    wake = next;
                }
            }
        }
    }

    /// The time of the first wake-up for a new duty.
    fn first_wake(&mut self, duty: Duty) -> Instant {
        match duty {
            Duty::Lead | Duty::Rule | Duty::Rest => Instant::now(),
            Duty::Watch { rank } => self.lease_end(rank),
        }
    }

    /// When this node may campaign, based on its own last contact with a leader. Contacts that other nodes report
    /// do not count. Otherwise a leader that reaches only a few nodes could prevent an election.
    fn lease_end(&mut self, rank: u32) -> Instant {
        let timing = self.tuner.timing();
        let jitter = self.random.up_to(timing.stagger() / 4);
        self.contact.patient_until(timing.lease()) + LEASE_SLACK + timing.stagger() * rank + jitter
    }

    /// Does what is due and returns the time of the next wake-up; `None` when openraft has stopped.
    async fn act(&mut self, duty: Duty, due: Instant, failures: &mut u32) -> Option<Instant> {
        match duty {
            Duty::Rest => Some(due),
            Duty::Lead => {
                if let Some(ago) = self.lease.silence_or(|| None) {
                    self.trust.note_leader(ago);
                }
                if self.lease.allows_heartbeats() {
                    self.raft.trigger().heartbeat().await.ok()?;
                }
                // Missed heartbeats are not sent later.
                Some(tick::after(HEARTBEAT))
            }
            Duty::Rule => {
                self.lease.release().await.ok()?;
                self.raft.trigger().elect(true).await.ok()?;
                Some(Instant::now() + self.retry(failures))
            }
            Duty::Watch { rank } => {
                let lease_end = self.lease_end(rank);
                // A contact in the meantime has extended the lease.
                if self.contact.patient_until(self.tuner.timing().lease()) > Instant::now() {
                    *failures = 0;
                    return Some(lease_end);
                }
                // The other voters may wait for the whole lease, so their refusals are no reason to back off.
                if self.contact.is_cut_short(self.tuner.timing().lease()) {
                    *failures = 0;
                }
                tracing::debug!(failures, "no heartbeat from the leader: starting an election");
                let mut pre_vote = true;
                plant(Mistake::NoPreVote, &mut pre_vote, false);
                self.lease.release().await.ok()?;
                self.raft.trigger().elect(pre_vote).await.ok()?;
                Some(Instant::now() + self.retry(failures))
            }
        }
    }

    /// The wait after a failed campaign. The wait doubles with each failure, so that nodes without a majority do
    /// not drain their batteries.
    fn retry(&mut self, failures: &mut u32) -> Duration {
        let timing = self.tuner.timing();
        let doubled = timing.stagger() * 2u32.pow((*failures).min(MAX_DOUBLINGS));
        *failures = failures.saturating_add(1);
        // An earlier retry would compete with the campaign that is still under way.
        doubled.clamp(self.tuner.campaign_time().min(timing.lease()), 2 * timing.lease())
            + self.random.up_to(timing.stagger())
    }
}

fn duty(
    server: &openraft::metrics::RaftServerMetrics<crate::types::Types>,
    is_witness: bool,
) -> Duty {
    let membership = server.membership_config.membership();
    let alone = membership.nodes().all(|(id, ())| *id == server.id);
    let mut voters: Vec<Id> = membership.voter_ids().collect();
    voters.sort_unstable();
    voters.dedup();
    match server.state {
        ServerState::Leader if alone => Duty::Rest,
        ServerState::Leader => Duty::Lead,
        ServerState::Shutdown => Duty::Rest,
        ServerState::Follower | ServerState::Candidate | ServerState::Learner => {
            if !voters.contains(&server.id) {
                // If the membership record that removes this node's vote is not committed yet, the node must still
                // campaign, because it may be the only node that has the record. No other node could then win an
                // election (Raft dissertation, section 4.2.2). This node campaigns last.
                let mut former = server.committed_membership_config.voter_ids();
                if former.any(|id| id == server.id) {
                    return Duty::Watch { rank: u32::try_from(voters.len()).unwrap_or(u32::MAX) };
                }
                return Duty::Rest;
            }
            if voters.len() == 1 {
                return Duty::Rule;
            }
            let before_me = |id: &&Id| **id < server.id && Some(**id) != server.current_leader;
            let rank =
                if is_witness { voters.len() } else { voters.iter().filter(before_me).count() };
            Duty::Watch { rank: u32::try_from(rank).unwrap_or(u32::MAX) }
        }
    }
}

/// A small generator for jitter, seeded so that a simulation is reproducible (SplitMix64, Steele et al. 2014).
#[derive(Debug)]
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A random duration below `limit`, or zero if `limit` is zero.
    pub(crate) fn up_to(&mut self, limit: Duration) -> Duration {
        let micros = u64::try_from(limit.as_micros()).unwrap_or(u64::MAX).max(1);
        Duration::from_micros(self.next() % micros)
    }
}
