//! Decides which task works on one slot of a job's run, and whether the slot needs another task. Only slots that
//! have not succeeded yet are handled here.
//!
//! This module does not enforce the limit on concurrent tasks.

use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::view::View;

use super::super::placement_request::Seed;
use super::super::slot::{self, Next, SlotPlan, runs, successor_seed};
use crate::enforcer::{Stance, stance};
use crate::restart::{self, Verdict};
use crate::round_context::{Host, RoundContext, ended_by_itself, recency};

/// Whether `task` may still be running on a reachable node.
pub(super) fn still_there(view: &View, task: &Task) -> bool {
    if !task.holds_node() {
        return false;
    }
    let node = task.node.and_then(|node| view.nodes.get(&node));
    node.is_some_and(|node| match Host::member(node) {
        Host::Alive(_) => true,
        Host::Unplaced | Host::Gone | Host::Down(_) => false,
    })
}

/// Decides which of the `tasks` of an unfinished slot is kept, which are stopped, and whether one is created.
pub(super) fn assess<'a>(
    facts: RoundContext<'a>,
    service: &'a Service,
    slot: Slot,
    tasks: &[&'a Task],
) -> SlotPlan<'a> {
    let mut plan = SlotPlan::empty(service, slot);
    let mut lost = Vec::new();
    for task in tasks.iter().copied().filter(|task| task.is_active()) {
        match stance(facts, service, task) {
            // `Evicted` means that a user asked to move the task. A job's tasks cannot be moved, so the task is
            // kept.
            Stance::Good | Stance::Evicted { .. } => plan.offer(task),
            // The task has an earlier template of the job. The task is kept if it has a node, and is recreated
            // otherwise.
            Stance::Outdated if task.node.is_some() => plan.offer(task),
            Stance::Drained { deadline } => {
                let expired = deadline.is_some_and(|at| at <= facts.now);
                if runs(task) && !expired { plan.offer(task) } else { plan.stop.push(task) }
            }
            Stance::Held => plan.held = true,
            Stance::Lost => lost.push(task),
            Stance::Outdated | Stance::Forbidden => plan.stop.push(task),
        }
    }
    plan.give_up(facts, lost);
    if plan.keep.is_none() && !plan.held {
        plan.next = next(facts, service, tasks, &plan.stop);
    }
    plan
}

/// The next step for a slot that has no task to keep. No task is created while an earlier task of the slot may
/// still be running on a reachable node.
fn next(facts: RoundContext<'_>, service: &Service, tasks: &[&Task], stop: &[&Task]) -> Next {
    let asked = tasks.iter().any(|task| slot::is_stopping(facts, task));
    if asked || stop.iter().any(|task| still_there(facts.view, task)) {
        return Next::Wait;
    }
    let create = |seed| Next::Create { seed, voluntary: false };
    let kept = tasks.iter().filter(|task| task.desired != DesiredState::Remove);
    let Some(last) = kept.max_by_key(|task| recency(task)) else { return create(Seed::default()) };
    if !ended_by_itself(last) || last.status.state == ObservedState::Orphaned {
        return create(successor_seed(last));
    }
    if let Some(seed) = slot::elsewhere(facts, service, last, None) {
        return create(seed);
    }
    if service.spec.run_rules.is_some() {
        return create(super::rules::retry(last));
    }
    match restart::after_end(last, &service.restart_policy(), facts.now) {
        Verdict::Restart { record, not_before } => create(Seed { record, not_before }),
        Verdict::Finished { failed: true } => Next::Finished { failed: true, under: None },
        // The task succeeded, but its success was not counted for this run, so the slot needs a new task. This
        // happens if the task ended before the run began, or belonged to another run with the same number.
        Verdict::Finished { failed: false } => create(Seed::default()),
    }
}
