//! The reason in the status of a waiting task, and how often that reason is updated.
//!
//! The reasons contain figures that change constantly, and each update is a replicated write. To limit the writes,
//! only the reasons of the first few waiting tasks of each service are updated within seconds. The more tasks are
//! waiting, the less often the remaining reasons are updated. `explain` always shows the current reason.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::id::ServiceId;
use swarm_model::ordering::OrderBy as _;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::units::Timestamp;

use crate::draft::Draft;
use crate::holds;

/// How often the reason of the first waiting task is updated.
const EVERY: Duration = Duration::from_secs(5);
/// A task's interval grows by [`EVERY`] for every `STEP` tasks that precede the task.
const STEP: usize = 10;
/// Caps the interval: the interval grows by at most [`EVERY`] for every `ALL` waiting tasks in total.
const ALL: usize = 50;

/// The order for updating the reasons of waiting tasks: the first slot of each service, then the second slot of
/// each service, and so on.
pub(crate) fn in_turn<'a, T>(mut unplaced: Vec<(&'a Task, T)>) -> Vec<(&'a Task, T)> {
    unplaced.order_by_key(|(task, _)| task.slot);
    let mut told: BTreeMap<ServiceId, usize> = BTreeMap::new();
    let turn = |waits: (&'a Task, T)| {
        let turn = told.entry(waits.0.service).or_default();
        *turn += 1;
        (*turn, waits)
    };
    let mut turns: Vec<_> = unplaced.into_iter().map(turn).collect();
    turns.order_by_key(|(turn, _)| *turn);
    turns.into_iter().map(|(_, waits)| waits).collect()
}

/// How long a task's reason stays unchanged if the task is at position `turn` among `count` waiting tasks. In
/// total, about twenty reasons per second are written, regardless of the number of waiting tasks.
fn interval(turn: usize, count: usize) -> Duration {
    let times = 1 + (turn / STEP).min(count / ALL);
    EVERY.saturating_mul(u32::try_from(times).unwrap_or(u32::MAX))
}

/// Records why `task` waits, if the reason is new and the task's interval has passed. `turn` is the position of
/// the task among `count` waiting tasks.
pub(crate) fn tell(
    task: &Task,
    reason: &str,
    (turn, count): (usize, usize),
    now: Timestamp,
    draft: &mut Draft,
) {
    if task.status.error == reason || draft.has_touched(task) {
        return;
    }
    let (said, again) = (task.meta.updated_at, task.meta.updated_at.after(interval(turn, count)));
    // A timestamp in the future comes from another clock.
    if said <= now && again > now && !task.status.error.is_empty() {
        draft.wake(task.service, again);
    } else {
        draft.explain(task, reason);
    }
}

/// Records the reason once more when `task` has waited for a node longer than the start time-out of its service's
/// update. The write notifies watchers that the time limit has passed.
pub(crate) fn tell_overdue(
    service: &Service,
    task: &Task,
    reason: &str,
    now: Timestamp,
    draft: &mut Draft,
) {
    match holds::overdue_at(service, task).filter(|at| task.meta.updated_at < *at) {
        Some(at) if at > now => draft.wake(task.service, at),
        Some(_) if !draft.has_touched(task) => draft.explain(task, reason),
        Some(_) | None => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_of_reasons_written_per_second_is_limited() {
        assert_eq!(interval(0, 1_000_000), EVERY);
        for count in [1, 10, 100, 1000, 10_000, 100_000, 1_000_000] {
            let rate: f64 =
                (0..count).map(|turn| interval(turn, count).as_secs_f64().recip()).sum();
            assert!(rate < 35.0, "{rate} writes per second for {count} waiting tasks");
        }
    }
}
