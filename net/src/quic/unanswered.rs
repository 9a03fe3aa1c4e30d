//! Notices that this node sends on a connection and receives nothing on it, not even QUIC's acknowledgements.
//!
//! The check runs when a datagram is sent, so it needs neither a timer nor extra packets. It does not decide what
//! happens to the connection.

use std::time::Duration;

use tokio::time::Instant;

use super::limits;

/// The oldest datagram of a connection after which nothing was received.
#[derive(Debug, Default)]
pub(super) struct Unanswered {
    /// The time of sending, and the number of bytes that the connection had received by then.
    oldest: Option<(Instant, u64)>,
    /// The number of bytes that the connection had received when the peer last opened a connection of its own.
    pub(super) received_at_visit: Option<u64>,
}

impl Unanswered {
    /// The age of the oldest datagram.
    pub(super) fn silence(&self, now: Instant) -> Duration {
        self.oldest.map_or(Duration::ZERO, |(since, _)| now.duration_since(since))
    }

    /// Records that a datagram is sent at `now`, on a connection that has `received` bytes in total. Returns true
    /// if the acknowledgement of an earlier datagram is overdue.
    pub(super) fn sent(&mut self, now: Instant, received: u64, round_trip: Duration) -> bool {
        match self.oldest {
            Some((since, known)) if known == received => {
                now.duration_since(since) >= limits::acknowledgement_deadline(round_trip)
            }
            Some(_) | None => {
                self.oldest = Some((now, received));
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each datagram has its time in milliseconds, the bytes received by then, and the expected result.
    fn check(round_trip_ms: u64, datagrams: &[(u64, u64, bool)]) {
        let (start, mut unanswered) = (Instant::now(), Unanswered::default());
        let round_trip = Duration::from_millis(round_trip_ms);
        for &(at_ms, received, expect) in datagrams {
            let now = start + Duration::from_millis(at_ms);
            assert_eq!(unanswered.sent(now, received, round_trip), expect, "at {at_ms} ms");
        }
    }

    #[test]
    fn the_time_counts_from_the_oldest_unanswered_datagram() {
        check(0, &[(0, 7, false), (499, 7, false), (500, 7, true), (501, 7, true)]);
        check(0, &[(0, 7, false), (500, 7, true), (600, 8, false), (1099, 8, false)]);
    }

    #[test]
    fn idle_time_does_not_count() {
        check(0, &[(0, 7, false), (60_000, 8, false), (60_001, 8, false)]);
    }

    #[test]
    fn a_slow_link_gets_more_time() {
        check(600, &[(0, 7, false), (2299, 7, false), (2300, 7, true)]);
    }
}
