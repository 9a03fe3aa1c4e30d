//! Slows scaling down to a service's [`ScaleRules`]. As in Kubernetes, a new leader does not know earlier steps.

use std::time::Duration;

use swarm_model::autoscale::{ScalePace, ScaleRules};
use swarm_model::units::Timestamp;

/// The number of steps that are remembered: one a second for Kubernetes' longest period.
const STEPS_MAX: usize = 1800;

/// What one leader has seen and decided.
#[derive(Debug, Clone, Default)]
pub(super) struct Pace {
    /// The time of each step, and the number of tasks before it.
    steps: Vec<(Timestamp, u32)>,
    /// Since when more tasks are needed, and the lowest number that was needed since then.
    pub(super) rise: Option<(Timestamp, u32)>,
    /// The number to which the service is shrinking, after its window has passed.
    pub(super) goal: Option<u32>,
}

fn millis(count: u32) -> Duration {
    Duration::from_millis(count.into())
}

impl Pace {
    /// The number of tasks to which a service with `replicas` may go now, on its way to `wanted`.
    pub(super) fn towards(
        &mut self,
        rules: &ScaleRules,
        replicas: u32,
        mut wanted: u32,
        now: Timestamp,
    ) -> u32 {
        let is_up = wanted > replicas;
        if is_up && rules.up_window_ms > 0 {
            let (since, least) = self.rise.filter(|it| it.1 > replicas).unwrap_or((now, wanted));
            wanted = wanted.min(least);
            self.rise = Some((since.min(now), wanted));
            if now.since(since) < millis(rules.up_window_ms) {
                return replicas;
            }
        }
        self.steps.retain(|it| it.0 <= now);
        let room = self.room(if is_up { &rules.up } else { &rules.down }, is_up, replicas, now);
        let next = wanted.clamp(replicas.saturating_sub(room), replicas.saturating_add(room));
        self.goal = (wanted < next).then_some(wanted);
        self.steps.extend((next != replicas).then_some((now, replicas)));
        self.steps.drain(..self.steps.len().saturating_sub(STEPS_MAX));
        next
    }

    /// How many tasks the limits allow to add or remove now.
    fn room(&self, pace: &ScalePace, is_up: bool, replicas: u32, now: Timestamp) -> u32 {
        let limits =
            [(pace.tasks_period_ms, pace.tasks, 0), (pace.percent_period_ms, 0, pace.percent)];
        let rooms = limits.into_iter().filter(|it| it.0 > 0).map(|(period, tasks, percent)| {
            let first = self.steps.iter().find(|it| now.since(it.0) < millis(period));
            let start = first.map_or(replicas, |it| it.1);
            let used =
                if is_up { replicas.saturating_sub(start) } else { start.saturating_sub(replicas) };
            tasks.max(start.saturating_mul(percent).div_ceil(100)).saturating_sub(used)
        });
        if pace.is_strict { rooms.min() } else { rooms.max() }.unwrap_or(u32::MAX)
    }
}
