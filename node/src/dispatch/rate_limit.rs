//! Limits how fast one agent's reports are accepted. Excess reports wait in the agent's stream, while the agent
//! keeps the newest status of each task. This way, the newest status of a task is never lost, and no node can
//! overload the leader.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// The fixed cost of a message, in the units of `RATE` and `BURST`. Each report in the message adds a cost of 1.
const MESSAGE: u32 = 20;
/// The sustained cost per second that one agent may incur. This allows about 95 reports per second if each is sent
/// alone, or 1,900 if the messages are full.
const RATE: u32 = 2000;
/// The cost that one agent may incur in a burst: enough for several hundred tasks that start together.
const BURST: u32 = 10_000;

/// The rate limit of one agent.
#[derive(Debug)]
pub(super) struct RateLimiter {
    left: u32,
    at: Instant,
}

impl RateLimiter {
    /// Starts with the full allowance.
    pub(super) fn new() -> Self {
        Self { left: BURST, at: Instant::now() }
    }

    /// Counts a message with `reports` reports; returns how long to wait before the next one is read.
    fn count(&mut self, reports: usize, now: Instant) -> Duration {
        let earned = now.saturating_duration_since(self.at).as_millis() * u128::from(RATE) / 1000;
        let earned = u32::try_from(earned).unwrap_or(BURST);
        if earned > 0 {
            self.left = self.left.saturating_add(earned).min(BURST);
            self.at = now;
        }
        let cost = MESSAGE.saturating_add(u32::try_from(reports).unwrap_or(u32::MAX));
        match self.left.checked_sub(cost) {
            Some(left) => {
                self.left = left;
                Duration::ZERO
            }
            None => {
                let missing = cost.saturating_sub(self.left);
                self.left = 0;
                let wait = Duration::from_secs(1) * missing / RATE;
                // The allowance that accrues during the wait pays for this message.
                self.at = now + wait;
                wait
            }
        }
    }

    /// Counts a message with `reports` reports, and waits as long as necessary.
    pub(super) async fn wait(&mut self, reports: usize) {
        let wait = self.count(reports, Instant::now());
        if !wait.is_zero() {
            sleep(wait).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Number of messages with `reports` reports that are accepted in `seconds`.
    fn taken(reports: usize, seconds: u64) -> u64 {
        let (start, mut limiter) = (Instant::now(), RateLimiter::new());
        let (end, mut now, mut count) = (start + Duration::from_secs(seconds), start, 0);
        while now < end {
            now += limiter.count(reports, now);
            count += 1;
        }
        count
    }

    #[test]
    fn a_burst_passes_and_a_flood_is_slowed_to_the_rate() {
        let mut limiter = RateLimiter::new();
        let now = Instant::now();
        assert!((0..400).all(|_| limiter.count(1, now).is_zero()), "400 tasks start at once");
        assert!((1400..1500).contains(&taken(1, 10)), "{}", taken(1, 10));
        assert!((50..70).contains(&taken(500, 10)), "{}", taken(500, 10));
    }

    #[test]
    fn an_unused_allowance_grows_to_one_burst() {
        let (now, mut limiter) = (Instant::now(), RateLimiter::new());
        while limiter.count(500, now).is_zero() {}
        let later = now + Duration::from_secs(3600);
        assert!(limiter.count(500, later).is_zero());
        assert!(limiter.left < BURST);
    }
}
