//! Describes the failures of an update.

use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::update::{UpdateKind, UpdateState};
use swarm_model::view::View;

use super::permits::PlannedSlot;
use super::slot::SlotPlan;
use crate::round_context::recency;

/// Describes the failures during `update`, and quotes the message of one failed task.
pub(super) fn reason(
    update: &UpdateState,
    slots: &[PlannedSlot<'_, '_>],
    failed: &[usize],
    all: usize,
) -> String {
    let count = failed.len();
    let sample = failed.first().and_then(|at| slots.get(*at));
    let said = sample.map_or_else(String::new, |planned| {
        let ended = |task: &&&Task| {
            let state = task.status.state;
            let ended = state.is_terminal() && state != ObservedState::Shutdown;
            // Compare the update's id rather than the template version, because an earlier update may have had the
            // same template version.
            ended && task.update == Some(update.id)
        };
        let last = planned.tasks.iter().filter(ended).max_by_key(|task| recency(task));
        let slot = planned.plan.slot;
        match last {
            Some(task) => format!("; slot {slot}: {}", end(task)),
            None => format!("; slot {slot}: not running in time{}", waits(planned.plan)),
        }
    });
    format!("{count} of {all} tasks failed{said}")
}

/// Completes the `reason` for pausing `update`. If a rollback fails, the text also says why the rollback began,
/// because the user has to fix the version that failed originally.
pub(super) fn with_cause(update: &UpdateState, reason: String) -> String {
    match update.kind {
        UpdateKind::Rollback if !update.reason.is_empty() => {
            format!("{reason}; the rollback began because {}", update.reason)
        }
        UpdateKind::Rollback | UpdateKind::Update => reason,
    }
}

/// Completes the `reason` for a rollback with a warning, if the rollback ends the isolation of `service`.
pub(super) fn with_exposure(view: &View, service: &Service, reason: String) -> String {
    let back = view.histories.get(&service.id).and_then(|it| it.proven(service.template_version));
    let is_open = back.is_some_and(|back| back.spec.task_template.shares_node_network());
    if !is_open || service.template.shares_node_network() {
        return reason;
    }
    format!(
        "{reason}; the previous version shares the network of its node, so other machines reach \
         every port that its tasks listen on"
    )
}

/// Describes how `task` ended.
pub(super) fn end(task: &Task) -> String {
    let status = &task.status;
    let exit = status.exit.and_then(|exit| match (exit.code, exit.signal) {
        (Some(code), _) => Some(format!("exit code {code}")),
        (None, signal) => signal.map(|signal| format!("signal {signal}")),
    });
    match exit {
        _ if !status.error.is_empty() => status.error.clone(),
        Some(exit) => exit,
        None => format!("{} too early", status.state.to_string().to_lowercase()),
    }
}

fn waits(plan: &SlotPlan<'_>) -> String {
    let plan = plan.turn.as_deref().unwrap_or(plan);
    let status = plan.keep.map(|task| &task.status);
    let probed = status.and_then(|status| status.health.as_ref()).map(|health| &health.message);
    let error = status.map(|status| &status.error).filter(|error| !error.is_empty());
    let said = error.or(probed).map_or("", String::as_str);
    if said.is_empty() { String::new() } else { format!(" ({said})") }
}

#[cfg(test)]
mod tests {
    use swarm_model::meta::{Revision, Version};
    use swarm_model::units::Timestamp;
    use swarm_model::update::UpdatePhase;

    use super::*;

    #[test]
    fn reason_of_a_failed_rollback_includes_why_it_began() {
        let paused = |kind, reason: &str| {
            let update = UpdateState {
                id: Revision(7),
                kind,
                phase: UpdatePhase::Rolling,
                from: Version(1),
                to: Version(7),
                started_at: Timestamp::default(),
                ended_at: None,
                reason: reason.to_owned(),
                canary: None,
            };
            with_cause(&update, "exit code 2".to_owned())
        };
        assert_eq!(paused(UpdateKind::Update, ""), "exit code 2");
        assert_eq!(
            paused(UpdateKind::Rollback, ""),
            "exit code 2",
            "a manual rollback has no cause"
        );
        let both = "exit code 2; the rollback began because /app cannot be executed";
        assert_eq!(paused(UpdateKind::Rollback, "/app cannot be executed"), both);
    }
}
