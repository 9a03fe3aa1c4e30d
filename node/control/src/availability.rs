//! Whether the tasks of a paced rollout are available, and whether the rollout has stalled.
//!
//! Both depend on time. The leader touches a task when such a time has come, so readers need no clock, and
//! watchers get an event.

use std::time::Duration;

use swarm_model::node::Reachability;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::holds;

/// When the ready `task` becomes available; `None` if it is not ready, or available already.
pub(crate) fn available_at(service: &Service, task: &Task) -> Option<Timestamp> {
    // Without the monitor time, a version that crashes right after its start would replace all working tasks.
    let is_new = service.is_rolling() && task.template_version == service.template_version;
    let least = if is_new { service.spec.update.monitor_ms } else { 0 };
    let span = Some(service.spec.rollout.as_ref()?.min_ready_ms.max(least)).filter(|it| *it > 0)?;
    let at = task.ran_at?.after(Duration::from_millis(span));
    (task.takes_work() && task.meta.updated_at < at).then_some(at)
}

/// Whether `task` has been ready for long enough, on a node that is not down.
pub fn is_available(view: &View, service: &Service, task: &Task) -> bool {
    let node = task.node.and_then(|id| view.nodes.get(&id));
    task.takes_work()
        && node.is_some_and(|it| it.status.reachability != Reachability::Down)
        && available_at(service, task).is_none()
}

/// When the rollout of `service` stalls unless it makes progress, and a task that it waits for.
pub(crate) fn deadline<'v>(view: &'v View, service: &Service) -> Option<(Timestamp, &'v Task)> {
    let span = service.spec.rollout.as_ref()?.deadline_ms?;
    if holds::held_slots(service).is_some() || service.update.is_some() && !service.is_rolling() {
        return None;
    }
    let current =
        || view.tasks_of(service.id).filter(|it| it.template_version == service.template_version);
    let awaited = current().filter(|it| {
        it.is_active() && !it.takes_work() && (service.is_rolling() || it.ran_at.is_none())
    });
    let awaited = awaited.max_by_key(|it| it.meta.updated_at)?;
    // Neither a restart nor the replacement of a failed task is progress.
    let steps = current()
        .filter(|it| it.restart.attempts == 0)
        .map(|it| it.ran_at.unwrap_or(it.meta.created_at));
    let progress = steps.fold(service.meta.updated_at, Timestamp::max);
    Some((progress.after(Duration::from_millis(span)), awaited))
}

/// A task that has held up the rollout of `service` beyond its deadline.
pub fn stalled_by<'v>(view: &'v View, service: &Service) -> Option<&'v Task> {
    deadline(view, service).filter(|(at, task)| task.meta.updated_at >= *at).map(|it| it.1)
}
