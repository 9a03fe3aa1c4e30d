//! Timings of gossip: how often it probes, and how long it waits before it declares a node down.
//!
//! The defaults suit a LAN. Timings that depend on the links are scaled by the measured round-trip times.

use std::time::Duration;

/// Gossip's timings. The timings of probes and suspicions are lower bounds: a slow link or a CPU-starved node
/// lengthens them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GossipConfig {
    /// Interval between probes; each goes to one random peer.
    pub probe_interval: Duration,
    /// If the answer to a probe takes longer than this, other nodes are asked to probe the same peer. The timeout
    /// is at least three round trips.
    pub probe_timeout: Duration,
    /// The time that a suspected node has to refute the suspicion before it is declared down.
    pub suspicion: Duration,
    /// Interval at which a node compares its full state with a peer, with a jitter of up to 20 %.
    pub sync_interval: Duration,
    /// The longest wait between two attempts to reach a known peer that is not alive.
    pub announce_interval: Duration,
    /// Maximum delay before a published value is sent. The delay lets several values be sent together.
    pub batch: Duration,
}

impl Default for GossipConfig {
    fn default() -> Self {
        Self {
            probe_interval: Duration::from_millis(500),
            probe_timeout: Duration::from_millis(200),
            suspicion: Duration::from_secs(1),
            sync_interval: Duration::from_secs(10),
            announce_interval: Duration::from_secs(3),
            batch: Duration::from_millis(50),
        }
    }
}
