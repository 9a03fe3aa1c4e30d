//! Ends the wait for a service whose tasks keep failing. Only the wait ends: the tasks are still restarted.

use std::time::Duration;

use swarm_model::service::Service;

use super::report::{Cause, Ending, Failing, Phase, Progress, Reason, Seen};
use crate::outlook::Outlook;
use crate::summary::TaskSummary;

/// How long a slot may keep failing. Many programs exit until a database accepts their connection.
const PATIENCE: Duration = Duration::from_secs(30);

/// Turns `progress` into a failure if one of its slots has kept failing for [`PATIENCE`].
pub(super) fn end_if_lasting(
    service: &Service,
    tasks: &[TaskSummary],
    seen: &mut Seen,
    progress: &mut Progress,
) {
    let (policy, now) = (service.template.restart_policy, seen.elapsed);
    let can_last = match progress.phase {
        Phase::Starting => true,
        // A run with a limit ends by itself.
        Phase::Running => {
            policy.max_attempts.is_none()
                && service.spec.run_rules.is_none()
                && service.spec.job.deadline_ms.is_none()
        }
        // A paced rollout never fails by itself.
        Phase::Updating | Phase::RollingBack => service.spec.rollout.is_some(),
        Phase::Draining | Phase::Ended(_) => false,
    };
    if !can_last {
        seen.failing.clear();
        return;
    }
    seen.failing.retain(|slot, failing| {
        let mut own = tasks.iter().filter(|it| it.task.slot == *slot);
        if !own.any(|it| it.task.status.runs()) {
            failing.last_down = now;
        }
        now - failing.last_down < PATIENCE
    });
    let mut lasting = None;
    for reason in progress.reasons.iter().filter(|reason| is_failure(reason)) {
        let Some(failed) = tasks.iter().find(|it| Some(it.task.id) == reason.task) else {
            continue;
        };
        let (slot, attempt) = (failed.task.slot, (failed.task.id, failed.task.meta.version));
        let first = Failing { since: now, last_down: now, attempt };
        let failing = seen.failing.entry(slot).or_insert(first);
        let is_new = std::mem::replace(&mut failing.attempt, attempt) != attempt;
        // An attempt that is under way may still succeed.
        let is_delayed = || {
            let mut own = tasks.iter().filter(|it| it.task.slot == slot);
            own.any(|it| matches!(it.outlook, Outlook::Waits { .. }))
        };
        if now - failing.since >= PATIENCE && (is_new || is_delayed()) {
            lasting.get_or_insert(reason);
        }
    }
    if let Some(reason) = lasting {
        progress.message = format!(
            "service {} has kept failing for {} s: {}; correct the cause, or remove the service; the cluster \
             keeps restarting it",
            service.spec.name,
            PATIENCE.as_secs(),
            reason.text
        );
        progress.phase = Phase::Ended(Ending::Crashing);
    }
}

fn is_failure(reason: &Reason) -> bool {
    [Cause::Failed, Cause::Rejected, Cause::Restarts].contains(&reason.cause)
}
