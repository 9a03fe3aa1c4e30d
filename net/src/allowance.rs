//! The time that a slow link or a large cluster adds to a time limit.
//!
//! Callers choose their limits for a LAN, where only the peer's work takes time. A transport adds the link's share
//! to each call by itself. Code that waits for the messages of a stream has to add it.

use std::time::Duration;

/// The round trips of one exchange: two to connect, one for the request and its answer, and three for lost
/// packets.
const ROUND_TRIPS: u32 = 6;
/// A longer measurement comes from a process that was stopped, not from a link.
const LONGEST_ROUND_TRIP: Duration = Duration::from_secs(5);
/// The lowest rate at which a long message must travel, in bytes per second. It is half of what QUIC's congestion
/// control reaches with a round trip of 600 ms and 2 % loss.
pub(crate) const SLOWEST: u32 = 8 << 10;
/// A cluster of up to this many nodes needs no additional time.
const NO_CROWD: usize = 32;
const PER_NODE: Duration = Duration::from_millis(20);
const LONGEST_CROWD: Duration = Duration::from_secs(2);

/// The time that a handshake may wait behind others in a cluster of `nodes`. There, joins and rollouts bring
/// handshakes in waves, and each remedy for a late one, like a relay or a suspicion, costs further handshakes.
pub fn for_crowd(nodes: usize) -> Duration {
    let beyond = u32::try_from(nodes.saturating_sub(NO_CROWD)).unwrap_or(u32::MAX);
    PER_NODE.saturating_mul(beyond).min(LONGEST_CROWD)
}

/// The least time between two rounds of a loop that costs something on each of `nodes` nodes: a millisecond for
/// each of the first 64, three for each further one, and at most half a second.
pub fn between_rounds(nodes: usize) -> Duration {
    let nodes = nodes.min(500) as u64;
    Duration::from_millis((nodes + 2 * nodes.saturating_sub(64)).min(500))
}

/// The time for one exchange with a peer at the distance `round_trip`; zero if the distance is unknown.
pub fn for_exchange(round_trip: Option<Duration>) -> Duration {
    round_trip.unwrap_or_default().min(LONGEST_ROUND_TRIP) * ROUND_TRIPS
}

/// The time for sending `bytes` over the slowest supported link.
pub const fn for_bytes(bytes: usize) -> Duration {
    Duration::from_millis(bytes as u64 * 1000 / SLOWEST as u64)
}
