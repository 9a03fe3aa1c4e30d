//! Converts the CPU time of tasks into their CPU use between two measurements. Pure.

use std::collections::BTreeMap;

use swarm_model::id::TaskId;
use swarm_model::units::MilliCpu;
use tokio::time::Instant;

/// The CPU time of each task in microseconds, with the time of the measurement.
pub(crate) type Times = BTreeMap<TaskId, (u64, Instant)>;

/// The last measurement of some tasks.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    before: Times,
}

impl Meter {
    /// The CPU use of the `asked` tasks since the last measurement. `seen` has their current CPU times. The
    /// previous times of other tasks are discarded.
    pub(crate) fn read(&mut self, asked: &[TaskId], seen: &Times) -> BTreeMap<TaskId, MilliCpu> {
        let mut used = BTreeMap::new();
        let mut now = Times::new();
        for task in asked {
            let (before, after) = (self.before.get(task), seen.get(task));
            if let Some(milli) = before.zip(after).and_then(|(before, after)| rate(before, after)) {
                used.insert(*task, milli);
            }
            // If a node did not answer, the previous time is kept for the next measurement.
            now.extend(after.or(before).map(|time| (*task, *time)));
        }
        self.before = now;
        used
    }
}

/// The CPU use between two measurements; `None` if no time has passed or the counter was reset.
fn rate(before: &(u64, Instant), after: &(u64, Instant)) -> Option<MilliCpu> {
    let span = after.1.saturating_duration_since(before.1).as_micros();
    let used = u128::from(after.0.checked_sub(before.0)?) * 1000;
    used.checked_div(span).and_then(|milli| u64::try_from(milli).ok()).map(MilliCpu)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn cpu_use_is_the_difference_between_two_measurements_of_a_task() {
        let begun = Instant::now();
        let task = TaskId::from_raw;
        let seen = |seconds: u64, times: &[(u128, u64)]| -> Times {
            let at = begun + Duration::from_secs(seconds);
            times.iter().map(|(id, millis)| (task(*id), (millis * 1000, at))).collect()
        };
        let mut meter = Meter::default();
        let mut read = |asked: &[u128], seen: &Times| -> Vec<(u128, u64)> {
            let asked: Vec<_> = asked.iter().copied().map(task).collect();
            meter.read(&asked, seen).iter().map(|(id, used)| (id.raw(), used.0)).collect()
        };
        assert_eq!(read(&[1, 2, 3], &seen(0, &[(1, 500), (2, 0), (3, 900)])), []);
        // The first task uses two CPUs, and the second task is idle. The third task's counter was reset.
        let second = seen(10, &[(1, 20_500), (2, 0), (3, 100)]);
        assert_eq!(read(&[1, 2, 3], &second), [(1, 2000), (2, 0)]);
        assert_eq!(read(&[1, 2, 3], &second), [], "no time has passed");
        // The first task's node does not answer, and the second task is not part of the request.
        assert_eq!(read(&[1, 3], &seen(20, &[(3, 2_600)])), [(3, 250)]);
        let last = seen(30, &[(1, 30_500), (2, 9_000), (3, 2_600)]);
        assert_eq!(read(&[1, 2, 3], &last), [(1, 500), (3, 0)]);
    }
}
