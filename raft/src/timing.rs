//! Chooses this node's step of the [`Timing`] from its round trips to the voters, and from the time that its
//! disk needs for a vote. The module has no timer: it measures when it is asked.
//!
//! Nodes need not agree on a step, because a step only says how long its own node waits. The leader sends
//! heartbeats at the same interval in every step.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;
use swarm_model::id::NodeId;
use swarm_model::node::NodeLink;
use swarm_model::timing::Timing;
use swarm_net::allowance;
use swarm_net::late::Late;
use swarm_net::transport::Transport;
use swarm_net::views::Views;
use tokio::time::Instant;

use crate::types::Types;

/// Interval of the leader's heartbeats. They are the largest cost of an idle node, so they are sent only as often
/// as the shortest lease requires. A distant member gets fewer: the next one waits for the answer.
pub(crate) const HEARTBEAT: Duration = swarm_net::tick::PERIOD;
/// The least time between two heartbeats to a learner, which thus gets every fourth. A learner has no lease, and
/// only reports a leader as lost after seconds.
const LEARNER_PAUSE: Duration = Duration::from_millis(1100);
/// How long a measurement is reused.
const FRESH: Duration = Duration::from_millis(250);
/// A higher step applies at once, but is only held if it was needed for this long. A single late packet thus does
/// not slow the failover for minutes.
const LASTING: Duration = Duration::from_secs(10);
/// How long a step is held after it was last needed.
const HELD: Duration = Duration::from_secs(600);
/// A vote that is saved faster does not affect the timing.
const SLOW_SAVE: Duration = Duration::from_millis(100);
/// A longer measurement comes from a process that was stopped, not from a disk.
const LONGEST_SAVE: Duration = Duration::from_secs(5);
/// A slow save counts for this many times its own duration, which is enough for two elections.
const SAVES_REMEMBERED: u32 = 16;

/// The pause between two attempts over a metered link, once an outage has lasted for `outage`.
pub(crate) fn metered_pause(outage: Duration) -> Duration {
    (outage / 8).min(NodeLink::LONGEST_PAUSE)
}

/// The time that this node's disk needed for the last vote. An election saves several votes in a row, so the
/// timing of a LAN elects no leader on slow disks. Clones share the measurement.
#[derive(Debug, Clone, Default)]
pub(crate) struct SaveTime(Arc<Mutex<Option<(Instant, Duration)>>>);

impl SaveTime {
    /// Records that saving a vote has just taken `time`.
    pub(crate) fn note(&self, time: Duration) {
        let slow = (time >= SLOW_SAVE).then(|| (Instant::now(), time.min(LONGEST_SAVE)));
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = slow;
    }

    /// The time of the last save if that save was slow and recent, and otherwise zero.
    fn recent(&self) -> Duration {
        let last = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let last = last.filter(|(at, time)| at.elapsed() < SAVES_REMEMBERED * *time);
        last.map_or(Duration::ZERO, |(_, time)| time)
    }
}

/// The source of this node's timing. Clones share the measurements.
#[derive(Clone)]
pub(crate) struct Tuner {
    transport: Arc<dyn Transport>,
    replica: Late<Replica>,
    steps: Arc<Mutex<Steps>>,
    pub(crate) save_time: SaveTime,
}

/// The voters and the pinned step.
struct Replica {
    server: WatchReceiverOf<Types, RaftServerMetrics<Types>>,
    views: Views,
}

/// The round trip that a voter assumes at least. It serves all `nodes`, so its heartbeats wait behind their
/// requests, and each of them has to dial a new leader.
fn queueing(nodes: usize) -> Duration {
    allowance::for_crowd(nodes) / 8
}

impl Replica {
    fn queueing(&self) -> Duration {
        let votes = {
            let server = self.server.borrow_watched();
            server.membership_config.voter_ids().any(|id| id == server.id)
        };
        queueing(if votes { self.views.peek().nodes.len() } else { 0 })
    }
}

impl Tuner {
    pub(crate) fn new(transport: Arc<dyn Transport>) -> Self {
        Self {
            transport,
            replica: Late::new(),
            steps: Arc::default(),
            save_time: SaveTime::default(),
        }
    }

    /// Connects the tuner to the replica. Until then, the step is the lowest one.
    pub(crate) fn follow(
        &self,
        server: WatchReceiverOf<Types, RaftServerMetrics<Types>>,
        views: Views,
    ) {
        self.replica.set(Replica { server, views });
    }

    /// The current step.
    pub(crate) fn timing(&self) -> Timing {
        let Some(replica) = self.replica.get() else { return Timing::Lan };
        let now = Instant::now();
        let steps = || self.steps.lock().unwrap_or_else(PoisonError::into_inner);
        let chosen = steps().chosen;
        if let Some((_, step)) = chosen.filter(|(at, _)| now < *at + FRESH) {
            return step;
        }
        // An answer needs two round trips, but only one save.
        let longest = (self.longest() + self.save_time.recent() / 2).max(replica.queueing());
        let pinned = replica.views.peek().cluster.as_ref().and_then(|it| it.spec.timing);
        steps().choose(now, longest, pinned)
    }

    /// The longest round trip to a voter.
    fn longest(&self) -> Duration {
        let Some(replica) = self.replica.get() else { return Duration::ZERO };
        let (me, members) = {
            let server = replica.server.borrow_watched();
            (server.id, server.membership_config.clone())
        };
        let others = members.voter_ids().filter(|id| *id != me);
        others.filter_map(|id| self.transport.round_trip(id.0)).max().unwrap_or_default()
    }

    /// The time that the messages of a campaign spend on the links: a round trip each for the pre-vote, the vote,
    /// and the first heartbeat or a dial. Slow disks add the saves of the candidate and of a voter.
    pub(crate) fn campaign_time(&self) -> Duration {
        (3 * self.longest() + 2 * self.save_time.recent()).min(self.timing().lease())
    }

    /// The time that a candidate gets to become the leader, including the work of disks and processors.
    pub(crate) fn election_time(&self) -> Duration {
        (Timing::Lan.lease() + self.campaign_time()).min(self.timing().lease())
    }

    /// Whether `node` needs a heartbeat, if it has answered the one that was sent `ago`.
    pub(crate) fn needs_heartbeat(&self, node: NodeId, ago: Duration) -> bool {
        let votes = self.replica.get().is_none_or(|replica| {
            let server = replica.server.borrow_watched();
            let former = server.committed_membership_config.voter_ids();
            server.membership_config.voter_ids().chain(former).any(|id| id.0 == node)
        });
        votes || ago + 2 * self.transport.round_trip(node).unwrap_or_default() >= LEARNER_PAUSE
    }

    /// The time that the link to `node` adds to an exchange.
    pub(crate) fn allowance(&self, node: NodeId) -> Duration {
        allowance::for_exchange(self.transport.round_trip(node))
    }
}

impl std::fmt::Debug for Tuner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tuner").field("steps", &self.steps).finish_non_exhaustive()
    }
}

/// The recent needs for steps. Pure.
#[derive(Debug, Default)]
struct Steps {
    pinned: Option<Timing>,
    /// The step that is held, and when it was last needed.
    held: Option<(Instant, Timing)>,
    /// Since when more than the held step is needed, and the least that was needed since.
    rising: Option<(Instant, Timing)>,
    /// The latest result.
    chosen: Option<(Instant, Timing)>,
}

impl Steps {
    /// The step for `round_trip`, the longest round trip to a voter.
    fn choose(&mut self, now: Instant, round_trip: Duration, pinned: Option<Timing>) -> Timing {
        if pinned != self.pinned {
            *self = Self { pinned, chosen: self.chosen, ..Self::default() };
        }
        let needed = match pinned {
            // The second round trip is for a lost packet.
            None => Timing::for_answer_time(2 * round_trip),
            // A step that cannot keep a leader is left even if it is pinned: only a leader could unpin it.
            Some(pinned) => Timing::for_answer_time(round_trip).max(pinned),
        };
        let (last_needed, held) = self.held.unwrap_or((now, Timing::Lan));
        if needed > held {
            let (since, least) = self.rising.unwrap_or((now, needed));
            self.rising = Some((since, least.min(needed)));
            if now >= since + LASTING {
                (self.held, self.rising) = (Some((now, least.min(needed))), None);
            }
        } else {
            self.rising = None;
            if needed == held || now >= last_needed + HELD {
                self.held = Some((now, needed));
            }
        }
        let step = self.held.map_or(needed, |(_, held)| held.max(needed));
        if self.chosen.replace((now, step)).map_or(Timing::Lan, |(_, old)| old) != step {
            tracing::info!(%step, ?round_trip, "the timing has changed");
        }
        step
    }
}

#[cfg(test)]
mod tests {
    use super::Timing::{Lan, Satellite, Wan};
    use super::*;

    /// Each row has the time in seconds, the round trip in milliseconds, and the expected step.
    fn check(pinned: Option<Timing>, rows: &[(u64, u64, Timing)]) {
        let (mut steps, start) = (Steps::default(), Instant::now());
        for &(at, round_trip, expect) in rows {
            let now = start + Duration::from_secs(at);
            let step = steps.choose(now, Duration::from_millis(round_trip), pinned);
            assert_eq!(step, expect, "{round_trip} ms at {at} s");
        }
    }

    #[test]
    fn a_short_delay_raises_the_step_only_while_it_lasts() {
        check(None, &[(0, 150, Lan), (1, 600, Satellite), (9, 200, Wan), (10, 1, Lan)]);
        check(None, &[(0, 200, Wan), (10, 900, Satellite), (11, 1, Wan)]);
    }

    #[test]
    fn voters_of_more_than_92_nodes_use_the_step_of_a_wan() {
        for (nodes, step) in [(3, Lan), (92, Lan), (93, Wan), (5000, Wan)] {
            assert_eq!(
                Steps::default().choose(Instant::now(), queueing(nodes), None),
                step,
                "{nodes}"
            );
        }
    }

    #[test]
    fn a_lasting_step_is_held_for_ten_minutes() {
        let rise = [(0, 600, Satellite), (10, 600, Satellite), (100, 600, Satellite)];
        check(
            None,
            &[&rise[..], &[(101, 1, Satellite), (699, 1, Satellite), (700, 1, Lan)]].concat(),
        );
    }

    #[test]
    fn a_pinned_step_is_left_only_if_it_cannot_keep_a_leader() {
        check(Some(Satellite), &[(0, 1, Satellite), (9999, 1, Satellite)]);
        check(Some(Wan), &[(0, 1, Wan), (1, 600, Wan)]);
        check(Some(Lan), &[(0, 280, Lan), (1, 600, Wan)]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_recent_and_slow_save_counts() {
        let (saves, slow) = (SaveTime::default(), Duration::from_millis(400));
        saves.note(slow);
        assert_eq!(saves.recent(), slow);
        tokio::time::advance(LASTING).await;
        assert_eq!(saves.recent(), Duration::ZERO, "one slow save does not hold a step");
        saves.note(slow);
        saves.note(Duration::from_millis(8));
        assert_eq!(saves.recent(), Duration::ZERO);
    }

    #[test]
    fn unpinning_drops_the_held_step() {
        let (mut steps, now) = (Steps::default(), Instant::now());
        for at in [now, now + LASTING] {
            assert_eq!(steps.choose(at, Duration::ZERO, Some(Wan)), Wan);
        }
        assert_eq!(steps.choose(now + LASTING, Duration::ZERO, None), Lan);
    }
}
