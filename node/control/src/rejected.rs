//! Whether a task cannot run because every suitable node has rejected the current version of the task's service.
//!
//! This module only provides the error message. The restart policy still decides about further attempts.

use std::cell::OnceCell;

use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;

use crate::round_context::{RoundContext, recency};
use crate::scheduler::{is_rejection, is_untried};
use crate::volume_affinity::is_bound;

/// The error of the first rejection in the slot of `task`, if no other node is left to try. The first error is the
/// most helpful. Nodes with an unsupported platform are tried last, so later errors may only say that the image
/// lacks the platform. `known` caches whether a suitable node is left to try, because that answer is the same for
/// all tasks of `service`.
pub(crate) fn everywhere(
    facts: RoundContext<'_>,
    service: &Service,
    task: &Task,
    known: &OnceCell<bool>,
) -> Option<String> {
    if task.desired > DesiredState::Running || task.status.runs() {
        return None;
    }
    let ended = || {
        let tasks = facts.view.tasks_in(task.service, task.slot);
        tasks.filter(|task| task.status.state.is_terminal())
    };
    let last = ended().max_by_key(|task| recency(task))?;
    let is_left = || {
        !is_bound(facts.view, service, task.slot)
            && *known.get_or_init(|| is_untried(facts, service))
    };
    // The task may fill the last suitable node itself, which then has no room for one more task.
    let is_being_tried = || {
        let mut others = facts.view.tasks_of(service.id);
        task.node.is_some()
            && !task.status.state.is_terminal()
            && !others.any(|it| it.node == task.node && is_rejection(it, service))
    };
    if !is_rejection(last, service) || is_left() || is_being_tried() {
        return None;
    }
    let rejections = ended().filter(|task| is_rejection(task, service));
    rejections.min_by_key(|task| recency(task)).map(|task| task.status.error.clone())
}
