//! Removes ended tasks from the state: unwanted tasks, and history beyond the limit.
//!
//! A task that may still have a process is never removed.

use std::cmp::Reverse;

use swarm_model::ordering::OrderBy as _;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;

use crate::anchoring::is_witness;
use crate::draft::Draft;
use crate::round_context::{RoundContext, ended_by_itself, recency};

/// Removes the unwanted `task` from the state once it has no process left.
pub(crate) fn forget(facts: RoundContext<'_>, task: &Task, draft: &mut Draft) {
    if facts.has_vanished(task) && !is_witness(facts, task) {
        draft.remove(task);
    }
}

/// Trims the history of one slot to `limit` ended tasks, plus the tasks that are `needed`. `successor` says
/// whether the slot has a task that takes over from the ended ones. If it has none, the newest ended task is kept
/// even with a limit of 0. That task carries the record of the slot's restarts, and shows that the slot is
/// finished.
pub(crate) fn trim_history(
    tasks: &[&Task],
    successor: bool,
    limit: u32,
    needed: &dyn Fn(&Task) -> bool,
    draft: &mut Draft,
) {
    let keep = usize::try_from(limit).unwrap_or(usize::MAX).max(usize::from(!successor));
    if tasks.len() <= keep {
        return;
    }
    let mut ended: Vec<&Task> = tasks
        .iter()
        .copied()
        .filter(|task| draft.has_ended(task) && task.desired < DesiredState::Remove)
        .collect();
    if ended.len() > keep {
        // Tasks that the plan in `draft` changes sort as the newest, because they will have the highest version
        // once the plan is applied.
        ended.order_by_key(|task| {
            let orphaned =
                !task.status.state.is_terminal() && task.desired <= DesiredState::Running;
            let by_itself = orphaned || ended_by_itself(task);
            Reverse((by_itself, draft.has_touched(task), recency(task)))
        });
        for task in ended[keep..].iter().filter(|task| !needed(task)) {
            draft.remove(task);
        }
    }
}
