//! Local health: how far this node trusts its own failure detection, as in the Lifeguard paper.
//!
//! A CPU-starved or isolated node receives no answers and would suspect all other nodes. Signs of a fault on this
//! node therefore raise a score. A higher score lengthens this node's own probe and suspicion timeouts, but never
//! the timeouts of other nodes. Source: Dadgar, Phillips, Currey, "Lifeguard: SWIM-ing with Situational Awareness"
//! (2018).

use std::time::Duration;

/// The highest score, called S in the paper. At this score, all timeouts are nine times as long.
const MAX_SCORE: u32 = 8;

/// An observation about this node's own health.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sign {
    /// A probe was answered.
    ProbeAnswered,
    /// A probe failed. Helpers are the nodes that were asked to probe the same peer, and `silent` is the number of
    /// helpers that did not confirm that request.
    ProbeFailed { silent: u32 },
    /// Other nodes suspected this node, which means that this node's messages were late or lost.
    Suspected,
    /// This process did not run when it was due.
    Stalled,
}

/// The score: 0 is healthy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LocalHealth {
    score: u32,
}

impl LocalHealth {
    pub(crate) fn note(&mut self, sign: Sign) {
        let score = match sign {
            Sign::ProbeAnswered => self.score.saturating_sub(1),
            // A helper's confirmation shows that the fault is not on this node, so only silent helpers raise the
            // score. If no helpers were asked, there is no evidence and the score stays the same.
            Sign::ProbeFailed { silent } => self.score + silent,
            Sign::Suspected | Sign::Stalled => self.score + 1,
        };
        self.score = score.min(MAX_SCORE);
    }

    /// Scales `time` by this node's health score.
    pub(crate) fn stretch(self, time: Duration) -> Duration {
        time * (1 + self.score)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_dead_peer_does_not_make_this_node_unhealthy() {
        let mut health = LocalHealth::default();
        for _ in 0..10 {
            health.note(Sign::ProbeFailed { silent: 0 });
        }
        assert_eq!(health.stretch(SECOND), SECOND);
    }

    #[test]
    fn silence_of_all_peers_lengthens_times_up_to_a_limit_until_they_answer() {
        let mut health = LocalHealth::default();
        health.note(Sign::ProbeFailed { silent: 3 });
        assert_eq!(health.stretch(SECOND), 4 * SECOND);
        for _ in 0..10 {
            health.note(Sign::Stalled);
            health.note(Sign::Suspected);
        }
        assert_eq!(health.stretch(SECOND), 9 * SECOND);
        for _ in 0..8 {
            health.note(Sign::ProbeAnswered);
        }
        assert_eq!(health, LocalHealth::default());
    }
}
