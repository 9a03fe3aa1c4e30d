//! Timings of gossip: how often it probes, and how long it waits before it declares a node down.
//!
//! The defaults suit a LAN. Timings that depend on the network's latency are scaled by the measured round-trip
//! times.

use std::time::Duration;

/// Gossip's timings. The timings of probes and suspicions are lower bounds: a slow link or a CPU-starved node
/// lengthens them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GossipConfig {
    /// Interval between the beats that a node sends to the peer that watches it.
    pub beat_interval: Duration,
    /// If the answer to a probe takes longer than this, other nodes are asked to probe the same peer. The timeout
    /// is raised to three round trips if that is longer.
    pub probe_timeout: Duration,
    /// The time that a suspected node has to refute the suspicion before it is declared down.
    pub suspicion: Duration,
    /// Interval at which a node compares its full state with a peer while their checksums differ.
    pub sync_interval: Duration,
    /// The longest wait between two attempts to reach a known peer that is not alive.
    pub announce_interval: Duration,
    /// Maximum delay before a change of this node's status is sent. The delay lets several changes be sent
    /// together.
    pub batch: Duration,
}

impl Default for GossipConfig {
    fn default() -> Self {
        Self {
            beat_interval: Duration::from_millis(640),
            probe_timeout: Duration::from_millis(200),
            suspicion: Duration::from_secs(1),
            sync_interval: Duration::from_secs(10),
            announce_interval: Duration::from_secs(3),
            batch: Duration::from_millis(50),
        }
    }
}
