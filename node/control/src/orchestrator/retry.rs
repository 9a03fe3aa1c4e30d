//! Retries of an update. If the new version failed in a slot and the old task still runs, the slot is retried. A
//! retry needs a permit, and gets one only if no first attempt needs that permit. The number of new tasks that run
//! alongside old tasks therefore never exceeds the update's parallelism.
//!
//! A slot without a running task does not wait for a permit. The restart policy alone decides when such a slot
//! gets a new task.

use swarm_model::meta::Version;
use swarm_model::ordering::OrderBy as _;
use swarm_model::task::Task;
use swarm_model::units::Timestamp;
use swarm_model::update::UpdateState;

use super::Round;
use super::clock::over_at;
use super::handover::forbids_retry;
use super::permits::{PlannedSlot, Turns, most_permits};
use super::placement_request::Trial;
use super::rule::{SlotState, Step, step};
use super::slot::{self, Next, SlotPlan};
use super::stage::{
    Stage, holds_permit, is_served_as_before, retry_awaited_until, stage, start_timeout, waits,
};

/// The state of the slots, after the current `reconcile` has given out the permits for first attempts.
#[derive(Default)]
struct Found<'p, 'a> {
    /// Number of slots that are being updated.
    taken: usize,
    /// Number of slots that will release their permit, because their new task is being stopped.
    leaving: usize,
    /// Number of slots with a task that waits for a node.
    waiting: usize,
    /// The slots that can be retried. Each comes with the object version of its last ended task, which shows how
    /// long the slot has waited.
    due: Vec<(Option<Version>, &'p mut SlotPlan<'a>)>,
    /// Slots whose new task does not reach Running.
    stuck: Vec<&'p mut SlotPlan<'a>>,
    /// Times at which a permit may become free without an event.
    later: Vec<Timestamp>,
}

/// Gives free permits to the slots in which the new version failed. The slot that has waited longest comes first.
/// If no permit is free, a task that does not reach Running in time is stopped. Its permit then passes to a failed
/// slot, or to a slot that has not been updated yet.
pub(super) fn assign<'a>(
    round: &mut Round<'a, '_>,
    update: &UpdateState,
    slots: &mut [PlannedSlot<'_, 'a>],
    Turns { fresh, refused, .. }: Turns,
) {
    let most = most_permits(round.facts.view, round.service, slots.len());
    let mut found = Found { taken: fresh, ..Found::default() };
    for slot in slots {
        look(round, update, slot, &mut found);
    }
    let Found { taken, leaving, waiting, mut due, stuck, later } = found;
    let free = most.saturating_sub(taken);
    due.order_by_key(|(ended, _)| *ended);
    let left = due.split_off(free.min(due.len()));
    due.into_iter().for_each(|(_, plan)| plan.trial = Trial::Retry);
    let wanting = refused + waiting + left.len();
    left.into_iter().for_each(|(_, plan)| plan.next = Next::Nothing);
    if free == 0 && wanting > 0 {
        later.into_iter().for_each(|at| round.wake(at));
        for plan in stuck.into_iter().take(wanting.saturating_sub(leaving)) {
            plan.stop.extend(plan.keep.take());
            plan.next = Next::Wait;
        }
    }
    round.needs.permits.insert(round.service.id, free);
}

/// Classifies one slot and adds it to `found`.
fn look<'p, 'a>(
    round: &mut Round<'a, '_>,
    update: &UpdateState,
    PlannedSlot { tasks, plan }: &'p mut PlannedSlot<'_, 'a>,
    found: &mut Found<'p, 'a>,
) {
    let (facts, service) = (round.facts, round.service);
    match stage(facts, service, update, plan) {
        // If the slot has just received a permit, it gets its new task now and counts as being updated.
        Stage::Old => found.taken += usize::from(plan.turn.is_none()),
        Stage::Done | Stage::Unplaced => {}
        Stage::Moving { until, .. } => {
            found.taken += 1;
            found.leaving +=
                usize::from(plan.ending && plan.keep.is_none() && is_served_as_before(plan));
            found.later.extend(until);
            // In a paused update, an overdue task makes its slot fall back.
            until.filter(|_| service.is_paused()).into_iter().for_each(|at| round.wake(at));
        }
        Stage::FallingBack { until } => {
            found.taken += 1;
            found.later.extend(until);
        }
        Stage::Failed if waits(service, plan) => {
            match step(SlotState::Failed, update.phase) {
                Step::Retry => {}
                Step::Turn | Step::Stay | Step::New | Step::Former => {
                    plan.next = Next::Nothing;
                    return;
                }
            }
            let Next::Create { seed, .. } = plan.next else { return };
            let delayed = seed.not_before.filter(|at| *at > facts.now);
            delayed.into_iter().for_each(|at| round.wake(at));
            if delayed.is_some() || facts.shut(service).is_some() || forbids_retry(service, plan) {
                plan.next = Next::Nothing;
                return;
            }
            let ended = tasks.iter().filter(|task| task.status.state.is_terminal());
            found.due.push((ended.map(|task| task.meta.version).max(), plan));
        }
        Stage::Failed if holds_permit(plan) => {
            found.taken += 1;
            let Some(keep) = plan.keep.filter(|keep| !slot::runs(keep)) else { return };
            let patience = start_timeout(service, keep);
            match over_at(facts, keep.meta.updated_at, patience) {
                Some(at) => found.later.push(at),
                None => found.stuck.push(plan),
            }
        }
        Stage::Failed if is_served_as_before(plan) => {
            let Some(keep) = plan.keep else { return };
            found.waiting += 1;
            let failed = keep.restart.failed_update == Some(update.id);
            plan.trial = if failed { Trial::Retry } else { Trial::Late };
        }
        Stage::Failed if let Some(at) = retry_awaited_until(facts, tasks, plan) => {
            found.taken += 1;
            round.wake(at);
        }
        Stage::Failed => {
            let Some(keep) = plan.keep.filter(|_| follows_at_last(update, plan)) else { return };
            let patience = start_timeout(service, keep);
            // If the task does not start within the update's start timeout, the other slots stop waiting for it.
            if let Some(at) = over_at(facts, keep.meta.updated_at, patience) {
                found.taken += 1;
                found.later.push(at);
            }
        }
    }
}

/// Whether the old task was stopped to make room for a new task that had not found a node in time.
fn follows_at_last(update: &UpdateState, plan: &SlotPlan<'_>) -> bool {
    let late = |keep: &Task| keep.restart.failed_update != Some(update.id) && !slot::runs(keep);
    plan.old.is_none()
        && plan.keep.is_some_and(|keep| late(keep) && (keep.node.is_some() || plan.ending))
}
