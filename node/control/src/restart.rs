//! Decides whether and when a task that ended by itself is restarted.
//!
//! Lost, drained and outdated tasks are replaced regardless of the restart policy; see `orchestrator`.

use std::time::Duration;

use swarm_model::restart::{DELAY_MAX, RestartPolicy, RestartRecord, RunEnd};
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::units::Timestamp;

/// What happens after a task has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The task is replaced.
    Restart {
        /// The restart record of its slot.
        record: RestartRecord,
        /// The earliest start; `None` means immediately.
        not_before: Option<Timestamp>,
    },
    /// The task is not replaced.
    Finished {
        /// Whether it failed.
        failed: bool,
    },
}

/// The decision about `task`, which ended by itself.
pub(crate) fn after_end(task: &Task, policy: &RestartPolicy, now: Timestamp) -> Verdict {
    let failed = task.status.state != ObservedState::Complete;
    // The time at which the leader recorded the end. It is capped at `now`, so that a clock that went back does
    // not prevent restarts.
    let at = task.meta.updated_at.min(now);
    let end = RunEnd { at, has_failed: failed, healthy_for: healthy_for(task, at) };
    match policy.after(task.restart, end, task.id.raw()) {
        Some((record, delay)) => {
            Verdict::Restart { record, not_before: (!delay.is_zero()).then(|| at.after(delay)) }
        }
        None => Verdict::Finished { failed },
    }
}

/// How long `task` was healthy before it ended.
fn healthy_for(task: &Task, ended_at: Timestamp) -> Duration {
    let made_at = task.not_before.map_or(task.meta.created_at, |at| at.max(task.meta.created_at));
    // A task with a health probe counts as never healthy if the probe never succeeded.
    let healthy_since = match task.template.health {
        Some(_) => task.ran_at,
        None => Some(made_at),
    };
    let restarted_at = task.status.restarts.map(|it| it.not_before).unwrap_or_default();
    // Both the node and the leader recorded when the task ended. Use the earlier time. A wrong clock then cannot
    // make the task appear to have been healthy for a long time.
    let end = ended_at.min(task.status.since);
    healthy_since.map_or(Duration::ZERO, |since| end.since(since.max(restarted_at)))
}

/// The longest delay that `policy` allows.
fn longest_delay(policy: &RestartPolicy) -> Duration {
    policy.delay_ms.map_or(DELAY_MAX.saturating_mul(2), Duration::from_millis)
}

/// The time at which the delay of `task` ends; `None` if the delay is over. An end that is further away than the
/// longest possible delay must come from a wrong clock, so the delay then counts as over.
pub(crate) fn delayed_until(task: &Task, now: Timestamp) -> Option<Timestamp> {
    let until = task.not_before.filter(|until| *until > now)?;
    let believable = until.since(now) <= longest_delay(&task.template.restart_policy);
    believable.then_some(until)
}

#[cfg(test)]
#[path = "restart_tests.rs"]
mod tests;
