//! How often a site may send messages and fetch content.

use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::lock::lock;

/// How many messages or fetches of a site are served without a pause.
const BURST: u32 = 64;

/// What a manager keeps for a site. It outlasts the site's streams, so a new stream has no new allowance.
#[derive(Default)]
pub(super) struct Slot {
    pub(super) changed: watch::Sender<()>,
    pub(super) messages: Pace,
    pub(super) fetches: Pace,
    pub(super) blobs: Pace,
}

/// The time at which a site has its whole allowance again.
#[derive(Default)]
pub(super) struct Pace(Mutex<Option<Instant>>);

impl Pace {
    pub(super) async fn wait(&self, pause: Duration) {
        while let Some(turn) = self.take(pause) {
            Box::pin(sleep_until(turn)).await;
        }
    }

    /// Takes a turn, or returns the time of the next one.
    fn take(&self, pause: Duration) -> Option<Instant> {
        let (mut rested, now) = (lock(&self.0), Instant::now());
        let next = rested.unwrap_or(now).max(now) + pause;
        if next > now + pause * BURST {
            return Some(next - pause * BURST);
        }
        *rested = Some(next);
        None
    }
}
