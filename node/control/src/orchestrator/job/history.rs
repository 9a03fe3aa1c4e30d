//! The history of a job: which ended tasks are kept.
//!
//! The tasks of stored runs are kept up to a limit for each job. Removing an ended task loses no progress, because
//! each run records its own progress.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use swarm_model::ordering::OrderBy as _;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;

use super::super::{Round, by_slot, history_limit};
use crate::round_context::recency;

/// Number of ended tasks kept per job, as a multiple of the cluster's `task_history_limit`, which is a limit per
/// slot.
const KEPT_FACTOR: usize = 40;

/// Removes the oldest ended tasks of a job if the job has too many, counted across all runs. For each slot in
/// `needed`, the newest task is kept, because that task records the slot's number of attempts.
pub(super) fn trim(round: &mut Round<'_, '_>, tasks: &[&Task], needed: &BTreeSet<Slot>) {
    // A standalone container keeps its last task, because that task holds the exit code.
    let least = u32::from(round.service.template.standalone().is_some());
    let limit = history_limit(round.facts.view).max(least);
    let most = usize::try_from(limit).unwrap_or(usize::MAX).saturating_mul(KEPT_FACTOR);
    if tasks.len() <= most {
        return;
    }
    let mut ended: Vec<&Task> = Vec::new();
    for (slot, tasks) in by_slot(tasks) {
        let gone = tasks.iter().copied().filter(|task| {
            round.draft.has_ended(task)
                && task.desired < DesiredState::Remove
                && !round.draft.has_touched(task)
                && !round.rejections.contains(&task.id)
        });
        let newest = tasks.iter().filter(|_| needed.contains(&slot)).max_by_key(|it| recency(it));
        let newest = newest.map(|task| task.id);
        ended.extend(gone.filter(|task| Some(task.id) != newest));
    }
    if ended.len() > most {
        ended.order_by_key(|task| Reverse(recency(task)));
        ended[most..].iter().for_each(|task| round.draft.remove(task));
    }
}
