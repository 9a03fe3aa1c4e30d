//! How often a site may do something that costs its hub work.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::lock::lock;

/// How many turns a site gets without a pause.
const BURST: u32 = 64;

/// The time at which a site has its whole allowance again.
#[derive(Default)]
pub(crate) struct Pace(Mutex<Option<Instant>>);

impl Pace {
    pub(crate) async fn wait(&self, pause: Duration) {
        while let Some(turn) = self.take(pause) {
            Box::pin(sleep_until(turn)).await;
        }
    }

    /// Takes a turn, or returns the time of the next one.
    pub(crate) fn take(&self, pause: Duration) -> Option<Instant> {
        let (mut rested, now) = (lock(&self.0), Instant::now());
        let next = rested.unwrap_or(now).max(now) + pause;
        if next > now + pause * BURST {
            return Some(next - pause * BURST);
        }
        *rested = Some(next);
        None
    }
}
