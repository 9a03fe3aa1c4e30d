//! The outlook of a task: whether the task waits for a delayed start or has ended without a replacement, and why.
//!
//! This module uses the rules of the orchestrator, but decides nothing and ignores placement.

use swarm_model::id::TaskId;
use swarm_model::restart::{RestartCondition, RestartPolicy};
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::units::Timestamp;
use swarm_model::update::UpdateState;
use swarm_model::view::View;

use crate::restart::{self, Verdict};
use crate::round_context::{RoundContext, ended_by_itself, is_current};
use crate::scheduler::{is_rejection, is_untried};
use crate::volume_affinity::is_bound;

/// The outlook of a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outlook {
    /// There is nothing to explain: none of the other variants applies.
    Open,
    /// The task replaces a task that ended, and starts after a delay.
    Waits {
        /// The earliest start.
        until: Timestamp,
        /// How the previous task in the slot ended.
        reason: String,
    },
    /// The task ended as intended, and is not replaced.
    Done,
    /// The task ended although it should be running, and is not replaced.
    GivenUp {
        /// Why the restart policy allows no restart.
        reason: String,
    },
}

/// The outlook of `task`.
pub fn outlook(view: &View, task: &Task, now: Timestamp) -> Outlook {
    if task.desired > DesiredState::Running {
        return Outlook::Open;
    }
    if !task.status.state.is_terminal() {
        return match restart::delayed_until(task, now) {
            Some(until) => Outlook::Waits { until, reason: end_before(view, task) },
            None => Outlook::Open,
        };
    }
    let service = view.services.get(&task.service).filter(|service| !service.removing);
    let Some(service) = service else { return Outlook::Open };
    // While an update waits for a user's decision, slots that have not been updated keep the previous version. At
    // any other time, such slots are about to get the new version.
    let stands = service.update.as_ref().is_some_and(UpdateState::awaits_user);
    let former = view.former(service).filter(|_| stands);
    let mut made_from = [Some(&**service), former.as_ref()].into_iter().flatten();
    let Some(service) = made_from.find(|service| is_current(task, service)) else {
        return Outlook::Open;
    };
    if !ended_by_itself(task) || task.status.state == ObservedState::Orphaned {
        return Outlook::Open;
    }
    if is_rejection(task, service) && moves_on(view, service, task, now) {
        return Outlook::Open;
    }
    let policy = &service.restart_policy();
    match restart::after_end(task, policy, now) {
        Verdict::Restart { .. } => Outlook::Open,
        Verdict::Finished { failed } if failed || policy.condition == RestartCondition::Any => {
            Outlook::GivenUp { reason: why_not(policy) }
        }
        Verdict::Finished { .. } => Outlook::Done,
    }
}

/// Whether a rejection by its node would move the task `id` to a node that has not been tried yet. Such a move
/// does not count as a restart.
pub fn moves_if_rejected(view: &View, id: TaskId, now: Timestamp) -> bool {
    let Some(task) = view.tasks.get(&id) else { return false };
    let Some(service) = view.services.get(&task.service) else { return false };
    let is_free = match task.slot {
        Slot::Replica(_) | Slot::Job { .. } => true,
        Slot::Node(_) | Slot::JobNode { .. } => false,
    };
    let (mut view, mut task) = (view.clone(), Task::clone(task));
    task.status.state = ObservedState::Rejected;
    view.put_task(task.clone());
    is_free && is_rejection(&task, service) && moves_on(&view, service, &task, now)
}

/// Whether the rejected `task` can be tried on another node.
fn moves_on(view: &View, service: &Service, task: &Task, now: Timestamp) -> bool {
    let nothing = Default::default();
    !is_bound(view, service, task.slot)
        && is_untried(RoundContext::for_reading(view, now, &nothing), service)
}

/// Why a task that ended is not replaced.
pub(crate) fn why_not(policy: &RestartPolicy) -> String {
    match (policy.condition, policy.max_attempts) {
        (RestartCondition::None, _) | (_, None) => {
            format!("not restarted: restart condition {}", policy.condition)
        }
        (RestartCondition::OnFailure | RestartCondition::Any, Some(most)) => {
            format!("not restarted: its restarts are used up (at most {most})")
        }
    }
}

/// How the previous task in the slot of `task` ended.
fn end_before(view: &View, task: &Task) -> String {
    let before = view
        .tasks_of(task.service)
        .filter(|other| other.slot == task.slot && other.id != task.id)
        .filter(|other| other.template_version == task.template_version)
        .filter(|other| other.status.state.is_terminal())
        .max_by_key(|other| (other.meta.version, other.id));
    let end = before.and_then(|before| {
        let exit = before.status.exit?;
        match (exit.code, exit.signal) {
            (Some(code), _) => Some(format!("ended with exit code {code}")),
            (None, Some(signal)) => Some(format!("was ended by signal {signal}")),
            (None, None) => None,
        }
    });
    let error = before.map(|before| before.status.error.as_str()).filter(|error| !error.is_empty());
    match (end, error) {
        (Some(end), _) => format!("the last task {end}"),
        (None, Some(error)) => format!("the last task failed: {error}"),
        (None, None) => "the last task ended".to_owned(),
    }
}

#[cfg(test)]
#[path = "outlook_tests.rs"]
mod tests;
