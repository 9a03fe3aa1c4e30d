//! Slows the loops whose rounds cost something on every node, so that a large cluster works in batches.
//!
//! A loop rests after its round, so a single change is never delayed.

use std::time::Duration;

use swarm_model::view::View;
use swarm_net::allowance;

/// A cluster of up to this many nodes needs no pauses.
const SMALL: usize = 16;

/// The least time between two rounds.
pub fn pause(view: &View) -> Duration {
    allowance::between_rounds(view.nodes.len().saturating_sub(SMALL))
}
