//! Scales a service down only after it has had more tasks than it needs for a whole time window. The new size is
//! the largest number of tasks that was needed during the window.
//!
//! The progress of the window is kept in the replicated state, except during the first part of the window. That
//! part is tracked only in the leader's memory, because recording every short dip in CPU use would fill the log.
//! If the leader changes during that part, the window starts over.

use std::time::Duration;

use swarm_model::autoscale::{Autoscale, ScaleStep};
use swarm_model::meta::Version;
use swarm_model::service::Service;
use swarm_model::units::Timestamp;

/// The longest time between two measurements.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The shortest time between two measurements.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Minimum number of measurements per window, unless [`PAUSE_MIN`] prevents it.
const LOOKS_MIN: u32 = 4;

/// The time between two measurements of a service.
pub fn pause(scale: &Autoscale) -> Duration {
    (scale.window() / LOOKS_MIN).clamp(PAUSE_MIN, PAUSE_MAX)
}

/// A period of low CPU use that the leader has observed, but has not yet recorded in the replicated state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Lull(Option<Seen>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Seen {
    /// The version of the service that was observed. Another version may have a different number of tasks.
    version: Version,
    /// The time since which fewer tasks have been sufficient.
    since: Timestamp,
    /// The largest number that was needed since then.
    most: u32,
}

/// The next scaling step for `service`, which has more tasks than necessary. `enough` is the number of tasks that
/// would be sufficient now. `recorded` comes from the replicated state, and holds the start time of the surplus
/// and the largest number of tasks needed since then. `lull` tracks the surplus until it is recorded.
pub(super) fn fewer(
    service: &Service,
    scale: &Autoscale,
    recorded: Option<(Timestamp, u32)>,
    enough: u32,
    lull: &mut Lull,
    now: Timestamp,
) -> Option<ScaleStep> {
    let Some((since, most)) = recorded else {
        let version = service.meta.version;
        let first = Seen { version, since: now, most: enough };
        let seen = lull.0.filter(|seen| seen.version == version).unwrap_or(first);
        // The clock may have gone back.
        let (since, most) = (seen.since.min(now), seen.most.max(enough));
        lull.0 = Some(Seen { version, since, most });
        let lasted = now.since(since);
        return match () {
            () if lasted >= scale.window() => Some(shrink(scale, most)),
            () if lasted >= scale.unrecorded() => Some(ScaleStep::Low { most }),
            () => None,
        };
    };
    *lull = Lull::default();
    if since > now.after(scale.window()) {
        // The start was recorded with a wrong clock, so the real start time is unknown.
        return Some(ScaleStep::Needed);
    }
    if scale.shrinks_at(since) <= now {
        return Some(shrink(scale, most.max(enough)));
    }
    (enough > most).then_some(ScaleStep::Low { most: enough })
}

pub(super) fn shrink(scale: &Autoscale, replicas: u32) -> ScaleStep {
    let seconds = scale.window().as_secs();
    let span = if seconds == 0 { String::new() } else { format!(" in {seconds} s") };
    ScaleStep::Scale { replicas, reason: format!("no more than {replicas} needed{span}") }
}
