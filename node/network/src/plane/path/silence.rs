//! Notices that another node does not answer any more. Pure.
//!
//! Only a node to which this one sends something has to answer, so idle nodes exchange nothing.

use std::time::{Duration, Instant};

/// How long a node may need for its answer, in addition to the round trip.
const PATIENCE: Duration = Duration::from_millis(200);
/// A node is silent after this time, and at least this number of questions.
const SILENT_AFTER: Duration = Duration::from_millis(900);
const QUESTIONS: u32 = 4;
/// The longest pause between questions to a silent node.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Whether another node answers.
#[derive(Debug, Default)]
pub(super) struct Silence {
    /// The time of the first packet without an answer.
    since: Option<Instant>,
    asked: u32,
    next: Option<Instant>,
    is_silent: bool,
}

impl Silence {
    pub(super) fn is_silent(&self) -> bool {
        self.is_silent
    }

    /// The time of the next question.
    pub(super) fn next(&self) -> Option<Instant> {
        self.next
    }

    /// Something has arrived from the node.
    pub(super) fn end(&mut self) {
        *self = Self::default();
    }

    /// Asks a silent node again at once.
    pub(super) fn hurry(&mut self, now: Instant) {
        if self.is_silent {
            (self.asked, self.next) = (QUESTIONS, Some(now));
        }
    }

    /// Something was sent to the node, and nothing has arrived.
    pub(super) fn wait(&mut self, now: Instant, round_trip: Duration) {
        if self.since.is_none() {
            (self.since, self.next) = (Some(now), Some(now + PATIENCE + round_trip));
        }
    }

    /// Whether to ask the node now.
    pub(super) fn asks(&mut self, now: Instant, round_trip: Duration) -> bool {
        let Some((since, next)) = self.since.zip(self.next) else { return false };
        if now < next {
            return false;
        }
        if self.asked >= QUESTIONS && now >= since + SILENT_AFTER + 2 * round_trip {
            self.is_silent = true;
        }
        self.asked = self.asked.saturating_add(1);
        let doublings = self.asked.saturating_sub(QUESTIONS).min(6);
        self.next = Some(now + ((PATIENCE + round_trip) * (1 << doublings)).min(PAUSE_MAX));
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
            assert!(asked > QUESTIONS);
            // It is asked less and less, and counts again with its first sign.
            let questions = (0..6000).filter(|step| silence.asks(time + STEP * *step, round_trip));
            assert!((120..140).contains(&questions.count()));
            silence.hurry(time + STEP * 6000);
            assert!(silence.asks(time + STEP * 6000, round_trip));
            silence.end();
            assert!(!silence.is_silent() && silence.next().is_none());
        }
    }
}
