//! How long sites have been offline, by the leader's monotonic clock.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::name::Name;

/// Answers questions about silence, and notes when an answer will change.
#[derive(Debug)]
pub(crate) struct Silence<'a> {
    /// When this leader first saw each offline site without a link.
    pub since: &'a BTreeMap<Name, Duration>,
    pub now: Duration,
    pub wake: Option<Duration>,
}

impl Silence<'_> {
    pub(crate) fn has_lasted(&mut self, site: &Name, period: Duration) -> bool {
        let Some(end) = self.since.get(site).map(|since| since.saturating_add(period)) else {
            return false;
        };
        if end > self.now {
            self.wake = Some(self.wake.map_or(end, |wake| wake.min(end)));
        }
        end <= self.now
    }
}
