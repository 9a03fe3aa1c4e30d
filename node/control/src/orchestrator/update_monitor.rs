//! Decides whether a task that an update has created counts as a success or as a failure. The task has to keep
//! running for the monitor time, which is a setting of the update policy.

use std::time::Duration;

use swarm_model::meta::Revision;
use swarm_model::probe::HealthState;
use swarm_model::restart::RestartCondition;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::units::Timestamp;
use swarm_model::update::UpdateKind;

use super::clock::over_at;
use super::overlap::{Overlap, time_alone};
use crate::round_context::RoundContext;

/// The longest time that a leader may take to record the end of an unhealthy task.
const END_NOTED_WITHIN: Duration = Duration::from_secs(5);

/// Circumstances of a new task's end.
#[derive(Debug, Clone, Copy)]
pub(super) struct End {
    /// An outdated task is still running in the slot.
    pub(super) outdated: bool,
    /// An outdated task ran until the new task was created. In that case, exit code 0 is not a success, because
    /// the service is expected to keep running.
    pub(super) served: bool,
    /// The task failed, and either it will not be restarted, or it was itself a restart and did not stay healthy
    /// for long.
    pub(super) again: bool,
    /// Whether the old task on the same node may have answered the new task's health command.
    pub(super) overlap: Overlap,
}

/// If the slot of `task` counts as failed, returns the id of the update in which the slot failed. `task` must have
/// the current template and must have ended by itself. The slot counts as failed if it already failed earlier in
/// this update, or if `task` ended within its monitor time. While the update is active, the slot also counts as
/// failed if the slot's tasks end repeatedly or are not restarted. After the update, a failure counts only if an
/// outdated task is still running in the slot.
pub(super) fn failed_under(service: &Service, task: &Task, end: End) -> Option<Revision> {
    let update = service.update.as_ref()?;
    let id = update.id;
    if task.restart.failed_update == Some(id) {
        return Some(id);
    }
    let ended_well = task.status.state == ObservedState::Complete
        && task.template.restart_policy.condition != RestartCondition::Any
        && !end.served;
    let monitor = Duration::from_millis(service.update_policy().monitor_ms);
    // Use the earlier time, because a leader may have recorded the end late, and a node's clock may be wrong.
    let ended_at = task.meta.updated_at.min(task.status.since);
    let window = monitor.saturating_add(drain_time(task));
    let early = task.ran_at.is_none_or(|ran_at| ended_at.since(ran_at) < window)
        || ended_once_alone(task, ended_at, end.overlap);
    let again = end.again && update.kind == UpdateKind::Update;
    let counts = if update.is_open() { early || again } else { early && end.outdated };
    (counts && task.update == Some(id) && !ended_well).then_some(id)
}

/// Whether `task` ended shortly after the old task on the same node. If so, `task` may only have seemed healthy
/// because the old task was answering its health command. `ended_at` is the time at which `task` ended.
fn ended_once_alone(task: &Task, ended_at: Timestamp, overlap: Overlap) -> bool {
    let (Overlap::Ended { at }, Some(alone)) = (overlap, time_alone(task)) else { return false };
    let stop = Duration::from_millis(task.template.stop_grace_ms).saturating_add(END_NOTED_WITHIN);
    ended_at.since(at) < alone.saturating_add(drain_time(task)).saturating_add(stop)
}

/// Whether the health probe of `task` has failed too often. The agent drains such a task, and then stops it.
pub(super) fn is_unhealthy(task: &Task) -> bool {
    task.status.health.as_ref().is_some_and(|health| health.status == HealthState::Unhealthy)
}

/// The longest time that `task` was drained between its failure and its stop signal.
fn drain_time(task: &Task) -> Duration {
    Duration::from_millis(if is_unhealthy(task) { task.template.drain_delay_ms } else { 0 })
}

/// The end of the monitor time for a running task that the service's update created; `None` if that time has
/// passed, or if the task is older than the update.
pub(super) fn unproven_until(
    facts: RoundContext<'_>,
    service: &Service,
    task: &Task,
) -> Option<Timestamp> {
    service.update.as_ref().filter(|update| task.update == Some(update.id))?;
    let monitor = Duration::from_millis(service.update_policy().monitor_ms);
    task.ran_at.and_then(|ran_at| over_at(facts, ran_at, monitor))
}

/// The id of the current update of `service`, if `task` was stopped because it did not reach Running within its
/// start time-out.
pub(super) fn given_up_under(service: &Service, task: &Task) -> Option<Revision> {
    let patience = Duration::from_millis(service.update_policy().start_timeout_ms);
    let made_at = task.not_before.map_or(task.meta.created_at, |at| at.max(task.meta.created_at));
    let idle = task.ran_at.is_none() && !task.is_preempted();
    let late = task.meta.updated_at.since(made_at) >= patience;
    let update = service.update.as_ref().map(|update| update.id);
    update.filter(|_| idle && late && task.update == update)
}
