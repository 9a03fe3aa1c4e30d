//! Notices that another node does not answer any more. Pure.
//!
//! A node only has to answer after this node has sent it something, so idle nodes exchange nothing.

use std::time::{Duration, Instant};

use swarm_model::backoff::doubled;

/// How long a node may need for its answer, in addition to the round trip.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(200);
/// A node counts as silent once it has not answered for this time and at least `PROBES` probes were sent.
const SILENT_AFTER: Duration = Duration::from_millis(900);
const PROBES: u32 = 4;
/// The longest pause between probes to a silent node.
const PAUSE_MAX: Duration = Duration::from_secs(5);
const METERED_PAUSE_MAX: Duration = Duration::from_secs(120);

/// Whether another node answers.
#[derive(Debug, Default)]
pub(in crate::plane) struct Silence {
    /// The time at which the first unanswered packet was sent.
    since: Option<Instant>,
    asked: u32,
    next: Option<Instant>,
    is_silent: bool,
}

impl Silence {
    pub(in crate::plane) fn is_silent(&self) -> bool {
        self.is_silent
    }

    /// The number of probes that were sent since the node's last frame.
    pub(in crate::plane) fn asked(&self) -> u32 {
        self.asked
    }

    /// The time of the next probe.
    pub(in crate::plane) fn next(&self) -> Option<Instant> {
        self.next
    }

    /// The time of the next probe to a silent node on a metered path. The pauses grow with the silence.
    pub(in crate::plane) fn next_if_metered(&self) -> Option<Instant> {
        let (since, next) =
            self.since.zip(self.next).filter(|_| self.is_silent && self.asked > PROBES)?;
        Some(next + (next.saturating_duration_since(since) / 4).min(METERED_PAUSE_MAX))
    }

    /// Records that a frame has arrived from the node.
    pub(in crate::plane) fn end(&mut self) {
        *self = Self::default();
    }

    /// Probes a silent node again at once.
    pub(in crate::plane) fn hurry(&mut self, now: Instant) {
        if self.is_silent {
            (self.asked, self.next) = (PROBES, Some(now));
        }
    }

    /// Records that a frame was sent to the node, and that nothing has arrived from the node since.
    pub(in crate::plane) fn wait(&mut self, now: Instant, round_trip: Duration) {
        if self.since.is_none() {
            (self.since, self.next) = (Some(now), Some(now + ANSWER_TIMEOUT + round_trip));
        }
    }

    /// Whether a probe is due. A due probe is recorded as sent.
    pub(in crate::plane) fn asks(&mut self, now: Instant, round_trip: Duration) -> bool {
        let Some((since, next)) = self.since.zip(self.next) else { return false };
        if now < next {
            return false;
        }
        if self.asked >= PROBES && now >= since + SILENT_AFTER + 2 * round_trip {
            self.is_silent = true;
        }
        self.asked = self.asked.saturating_add(1);
        let doublings = self.asked.saturating_sub(PROBES);
        self.next = Some(now + doubled((ANSWER_TIMEOUT + round_trip, PAUSE_MAX), doublings));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::now;

    const STEP: Duration = Duration::from_millis(100);

    #[test]
    fn a_node_that_does_not_answer_is_silent_after_a_second() {
        for round_trip in [0, 300].map(Duration::from_millis) {
            let (mut silence, start) = (Silence::default(), now());
            let (mut time, mut asked) = (start, 0);
            while !silence.is_silent() {
                silence.wait(time, round_trip);
                asked += u32::from(silence.asks(time, round_trip));
                time += STEP;
            }
            let took = time - start;
            assert!(took <= Duration::from_millis(1200) + 6 * round_trip, "{took:?}");
            assert!(asked > PROBES);
            // Probes become less frequent, and the first frame from the node ends its silence.
            let probes = (0..6000).filter(|step| silence.asks(time + STEP * *step, round_trip));
            assert!((120..140).contains(&probes.count()));
            silence.hurry(time + STEP * 6000);
            assert!(silence.asks(time + STEP * 6000, round_trip));
            silence.end();
            assert!(!silence.is_silent() && silence.next().is_none());
        }
    }
}
