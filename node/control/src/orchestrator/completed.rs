//! Keeps a failed update from running a version again that has done its work and exited, as a migration does.

use swarm_model::restart::RestartCondition;
use swarm_model::service::Service;
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;

/// The end of the reason of an update that pauses instead of rolling back.
pub(super) const REPEATS: &str = "a rollback would run the completed version again";

/// Whether a return to the previous version of `service` would repeat work that is complete.
pub(crate) fn would_repeat(view: &View, service: &Service) -> bool {
    // The reason outlasts the completed task, which the history drops after some failures.
    if service.update.as_ref().is_some_and(|update| update.reason.ends_with(REPEATS)) {
        return true;
    }
    let back = view.histories.get(&service.id).and_then(|it| it.proven(service.template_version));
    let Some(back) = back else { return false };
    back.spec.task_template.restart_policy.condition != RestartCondition::Any
        && view.tasks_of(service.id).any(|task| {
            task.template_version == back.template_version
                && task.status.state == ObservedState::Complete
        })
}
