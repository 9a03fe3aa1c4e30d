//! Timeouts of elections. This module only defines the values; the module `pacemaker` runs the timers.

use std::time::Duration;

/// The timeouts of one cluster; every voter should use the same values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Interval of the leader's heartbeats.
    pub heartbeat: Duration,
    /// How long one vote request may take.
    pub election_min: Duration,
    /// The leader's lease: no node campaigns before the leader has been silent for this time.
    pub election_max: Duration,
    /// Delay between the campaigns of two voters after the lease has expired.
    pub stagger: Duration,
}

impl Timing {
    /// Timeouts for nodes that reach each other within a few milliseconds.
    ///
    /// A lost leader is replaced after 0.5 to 0.8 s, because the lease counts from the leader's last heartbeat. A
    /// leader thus loses the leadership only if it stalls for at least half a second. That does not happen even on
    /// a busy two-core machine. Heartbeats are the largest cost of an idle node, so they are sent only as often as
    /// these timeouts require.
    pub const LAN: Self = Self {
        heartbeat: Duration::from_millis(300),
        election_min: Duration::from_millis(400),
        election_max: Duration::from_millis(800),
        stagger: Duration::from_millis(80),
    };
}

impl Default for Timing {
    fn default() -> Self {
        Self::LAN
    }
}
