//! Slows the loops whose rounds cost something on every node, so that a large cluster works in batches.
//!
//! A loop rests after its round, so a single change is never delayed.

use std::time::Duration;

use swarm_model::view::View;

/// A cluster of up to this many nodes needs no pauses.
const SMALL: usize = 16;
const PER_NODE: Duration = Duration::from_millis(1);
const LONGEST: Duration = Duration::from_millis(500);

/// The least time between two rounds.
pub fn pause(view: &View) -> Duration {
    let beyond = u32::try_from(view.nodes.len().saturating_sub(SMALL)).unwrap_or(u32::MAX);
    (PER_NODE * beyond).min(LONGEST)
}

/// Sleeps for `pause`. Unlike tokio's sleep, a pause of zero takes no time.
pub async fn rest(pause: Duration) {
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }
}
