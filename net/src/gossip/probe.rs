//! The state of one probe, and of the suspicion that follows if it fails.

use std::time::Duration;

use tokio::time::Instant;

use super::health::{LocalHealth, Sign};
use super::roster::Claim;

/// If this node still receives packets from a suspect, the suspect's time to refute the suspicion is extended by
/// this factor.
pub(super) const DOUBT: u32 = 3;

/// One probe round: a ping to the target and, if the target does not answer, requests to other nodes (helpers) to
/// ping it too.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Probe {
    pub(crate) target: Claim,
    pub(crate) number: u8,
    asked: u32,
    heard: u32,
}

impl Probe {
    pub(crate) fn new(target: Claim, number: u8) -> Self {
        Self { target, number, asked: 0, heard: 0 }
    }

    /// Counts a helper that seems alive and was asked to probe.
    pub(crate) fn asked(&mut self) {
        self.asked += 1;
    }

    /// Counts a helper's confirmation that it received the request for probe `number`.
    pub(crate) fn heard(&mut self, number: u8) {
        if number == self.number {
            self.heard = (self.heard + 1).min(self.asked);
        }
    }

    /// What the failure of this probe says about this node's own health.
    pub(crate) fn failure(&self) -> Sign {
        Sign::ProbeFailed { silent: self.asked - self.heard }
    }
}

/// A node that did not answer, and the time at which the suspicion began.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Suspicion {
    pub(crate) claim: Claim,
    pub(crate) since: Instant,
}

impl Suspicion {
    /// The time at which the suspect is declared down. This is after `patience`, or later if this node is
    /// unhealthy or has heard from the suspect since the suspicion began. `heard` is the time of the suspect's
    /// last message to this node.
    pub(crate) fn believed_at(
        &self,
        patience: Duration,
        health: LocalHealth,
        heard: Option<Instant>,
    ) -> Instant {
        let usual = health.stretch(patience);
        let doubtful = heard.is_some_and(|heard| heard > self.since);
        self.since + if doubtful { usual.max(patience * DOUBT) } else { usual }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::identity::Identity;
    use crate::gossip::members::Liveness;
    use std::net::SocketAddr;
    use swarm_model::id::NodeId;

    fn target() -> Claim {
        let id = Identity::unknown(NodeId::from_raw(1), SocketAddr::from(([127, 0, 0, 1], 1)));
        Claim { id, refutations: 0, liveness: Liveness::Suspect }
    }

    #[test]
    fn confirmations_of_helpers_show_that_this_node_is_healthy() {
        let mut probe = Probe::new(target(), 7);
        probe.asked();
        probe.asked();
        probe.heard(6);
        assert_eq!(probe.failure(), Sign::ProbeFailed { silent: 2 });
        for _ in 0..3 {
            probe.heard(7);
        }
        assert_eq!(probe.failure(), Sign::ProbeFailed { silent: 0 });
    }

    #[tokio::test(start_paused = true)]
    async fn a_suspect_gets_more_time_if_this_node_is_unhealthy_or_still_hears_it() {
        let since = Instant::now();
        let second = Duration::from_secs(1);
        let suspicion = Suspicion { claim: target(), since };
        let mut health = LocalHealth::default();
        assert_eq!(suspicion.believed_at(second, health, Some(since)), since + second);
        let heard = Some(since + second / 2);
        assert_eq!(suspicion.believed_at(second, health, heard), since + 3 * second);
        health.note(Sign::Stalled);
        assert_eq!(suspicion.believed_at(second, health, None), since + 2 * second);
    }
}
