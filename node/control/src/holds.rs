//! Holds: the settings of a service that make its update or its runs wait.
//!
//! These settings are part of the spec, so one atomic change can set a hold together with a new template.

use std::time::Duration;

use swarm_model::rollout::Replacement;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::units::Timestamp;
use swarm_model::update::{FailureAction, Hold, UpdateKind};

/// The highest slot number that updates of `service` leave out; `None` if they change all slots.
pub(crate) fn held_slots(service: &Service) -> Option<u32> {
    service.spec.update.hold.map(|hold| match hold {
        Hold::All => u32::MAX,
        Hold::UpTo(highest) => highest,
    })
}

/// Whether updates of `service` leave out `slot`.
pub(crate) fn is_held(service: &Service, slot: Slot) -> bool {
    held_slots(service).is_some_and(|highest| slot.number() <= highest)
}

/// Whether the active update of `service` cannot complete because of its hold.
pub(crate) fn holds_update(service: &Service) -> bool {
    service.is_rolling() && held_slots(service).is_some()
}

/// Whether the update of `service` waits indefinitely while a new task has no node. Always false for a rollback.
pub(crate) fn waits_for_nodes(service: &Service) -> bool {
    service.spec.update.wait_for_nodes
        && service.update.as_ref().is_some_and(|it| it.kind == UpdateKind::Update)
}

/// Whether the update of `service` continues by itself when its failed slots have recovered.
pub(crate) fn waits_for_retries(service: &Service) -> bool {
    waits_for_nodes(service)
        && service.is_rolling()
        && service.update_policy().failure_action == Some(FailureAction::Pause)
}

/// When the update's start time-out expires for `task`. `None` unless the task has no node yet and an update is
/// waiting for it to get one.
pub(crate) fn overdue_at(service: &Service, task: &Task) -> Option<Timestamp> {
    let is_awaited = waits_for_nodes(service)
        && service.is_rolling()
        && task.node.is_none()
        && task.template_version == service.template_version;
    let timeout = Duration::from_millis(service.update_policy().start_timeout_ms);
    is_awaited.then(|| task.meta.created_at.after(timeout))
}

/// Whether the update of `service` has exceeded its start time-out while `task` waits for a node. This check needs
/// no clock: the leader rewrites the task's status when the time-out expires, so the task's timestamp shows
/// whether the time-out has passed.
pub fn is_overdue(service: &Service, task: &Task) -> bool {
    task.is_active() && overdue_at(service, task).is_some_and(|at| task.meta.updated_at >= at)
}

/// Whether the job `service` is suspended.
pub(crate) fn is_suspended(service: &Service) -> bool {
    service.spec.job.suspend
}

/// Whether the active runs of `service` get no tasks because the job is suspended. Always false for a job with a
/// schedule: its active runs may finish.
pub(crate) fn suspends_runs(service: &Service) -> bool {
    is_suspended(service) && service.spec.schedule.is_none()
}

/// Whether a paced rollout leaves the outdated task of `slot` running.
pub(crate) fn keeps_template(service: &Service, slot: Slot) -> bool {
    is_manual(service) || stays_behind(service, slot)
}

/// Whether a paced rollout gives a new task in `slot` the previous template.
pub(crate) fn stays_behind(service: &Service, slot: Slot) -> bool {
    !is_manual(service) && (is_held(service, slot) || service.is_paused())
}

fn is_manual(service: &Service) -> bool {
    service.spec.rollout.as_ref().is_some_and(|it| it.replacement == Replacement::Manual)
}
