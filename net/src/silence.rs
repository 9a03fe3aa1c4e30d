//! Notices that a peer has stopped sending packets.
//!
//! The streams of a connection share its bandwidth, so one stream can be silent for a long time while the peer is
//! busy with other streams. Only the silence of the whole connection indicates that the peer is gone.

use std::time::Duration;

use tokio::time::sleep;

/// The number of checks within the time limit. Checks are counted instead of elapsed time, so that a pause of this
/// process is not mistaken for silence of the peer.
const CHECKS: u32 = 8;

/// Waits until no packet has arrived for the duration `limit`. `packets` returns the number of received packets.
/// It is first called after an eighth of `limit`, so that a wait that is cancelled earlier costs nothing.
pub(crate) async fn lasting(limit: Duration, packets: impl Fn() -> u64) {
    sleep(limit / CHECKS).await;
    let (mut known, mut quiet) = (packets(), 1);
    while quiet < CHECKS {
        sleep(limit / CHECKS).await;
        let now = packets();
        (known, quiet) = (now, if now == known { quiet + 1 } else { 0 });
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::time::{Instant, advance};

    use super::*;

    const LIMIT: Duration = Duration::from_millis(1600);

    #[tokio::test(start_paused = true)]
    async fn the_time_counts_from_the_last_packet() {
        for seconds in [0, 1, 30] {
            let begun = Instant::now();
            lasting(LIMIT, || begun.elapsed().as_secs().min(seconds)).await;
            assert_eq!(begun.elapsed(), Duration::from_secs(seconds) + LIMIT);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_this_process_is_not_silence() {
        let mut silence = Box::pin(lasting(LIMIT, || 0));
        for _pause in 0..3 {
            assert!(silence.as_mut().now_or_never().is_none());
            advance(10 * LIMIT).await;
        }
    }
}
