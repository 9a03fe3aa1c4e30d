//! Chooses the template for the tasks of a slot during an update. The choice is between the new version and the
//! previous version, which is known to run.
//!
//! A slot's *turn* comes when the update creates the first task in that slot. Until then, the slot's tasks have
//! the previous version. A replacement task also gets the previous version if the new version has failed in the
//! slot, or if the update is paused. A slot with state never returns to the previous version by itself.

use swarm_model::restart::RestartRecord;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::update::UpdatePhase;

use super::completed::would_repeat;
use super::rule::{SlotState, Step, step};
use super::slot::{self, Next, SlotPlan, assess_as, had_its_turn};
use super::stage::{Stage, is_served_as_before, retry_awaited_until, stage};
use crate::anchoring::forbids_return;
use crate::enforcer::meets_constraints;
use crate::round_context::{Host, RoundContext, is_current};

/// Decides which tasks of one slot are kept, stopped or created, and which version a new task gets.
pub(super) fn assess<'a>(
    facts: RoundContext<'a>,
    service: &'a Service,
    slot: Slot,
    tasks: &[&'a Task],
) -> SlotPlan<'a> {
    let Some(former) = facts.former.get(&service.id) else {
        return assess_as(facts, service, slot, tasks);
    };
    if service.spec.rollout.is_some() {
        let is_updated = tasks.iter().any(|it| it.is_active() && is_current(it, service));
        let stays = crate::holds::stays_behind(service, slot) && !is_updated;
        return assess_as(facts, if stays { former } else { service }, slot, tasks);
    }
    if forbids_return(facts.view, service, slot, former.template_version) {
        return assess_as(facts, service, slot, tasks);
    }
    let mut state = SlotState::Waiting;
    if had_its_turn(service, tasks) {
        let plan = assess_as(facts, service, slot, tasks);
        state = state_of(facts, service, former, tasks, &plan);
        let phase = service.update.as_ref().map_or(UpdatePhase::Completed, |update| update.phase);
        match step(state, phase) {
            Step::Former if would_repeat(facts.view, service) => return plan,
            Step::Former => {}
            Step::Turn | Step::Stay | Step::New | Step::Retry => return plan,
        }
    }
    let mut before = assess_as_before(facts, former, slot, tasks);
    // A task no longer holds the slot if its node is down and the plan stops the task.
    let (gone, left): (Vec<&Task>, Vec<_>) = tasks.iter().copied().partition(|task| {
        let silent = matches!(facts.host(task.node), Host::Down(_));
        silent && before.stop.iter().any(|stopped| stopped.id == task.id)
    });
    let mut plan = assess_as(facts, service, slot, &left);
    plan.stop.extend(gone);
    if let (Next::Create { seed, .. }, Some(keep)) = (&mut plan.next, before.keep) {
        // The update's task is normally placed like any new task. However, the slot may still be waiting for a
        // node because its task was preempted after the update began. The update's task is then marked as
        // `displaced`: it is placed last, and cannot preempt other tasks.
        let since = service.update.as_ref().map(|update| update.started_at);
        let lately = since.is_some_and(|since| keep.meta.created_at >= since);
        seed.record.displaced |= lately && keep.restart.displaced && keep.node.is_none();
    }
    before.turn = Some(Box::new(plan));
    if state == SlotState::Down {
        before.fell_back = true;
        let is_record = |task: &Task| task.node.is_none() && is_current(task, service);
        match &mut before.next {
            Next::Create { seed, .. } => mark(&mut seed.record, service),
            // Do not stop a task of the new version that has no node. That task is the only record of the failure,
            // and would leave no history if it were stopped. The task is kept until a replacement can carry the
            // failure mark (see `mark`).
            Next::Wait => before.stop.retain(|task| !is_record(task)),
            Next::Nothing if before.held => before.stop.retain(|task| !is_record(task)),
            Next::Nothing | Next::Finished { .. } => {}
        }
    }
    before
}

/// Decides for one slot as if there were no update. `former` is the service with its previous template.
pub(super) fn assess_as_before<'a>(
    facts: RoundContext<'a>,
    former: &'a Service,
    slot: Slot,
    tasks: &[&'a Task],
) -> SlotPlan<'a> {
    let mut plan = assess_as(facts, former, slot, tasks);
    if let Next::Create { voluntary: true, .. } = plan.next {
        plan.next = Next::Nothing;
    }
    plan
}

/// Marks a task of the previous version, to record that the new version has failed in this slot. The mark is
/// needed because the failed tasks are soon deleted. Also resets the restart streak, so that earlier restarts do
/// not lengthen the task's restart delay.
fn mark(record: &mut RestartRecord, service: &Service) {
    let update = service.update.as_ref().map(|update| update.id);
    if record.failed_update != update {
        (record.failed_update, record.streak) = (update, 0);
    }
}

/// The state of a slot in the update; `plan` is the slot's plan with the new version.
fn state_of(
    facts: RoundContext<'_>,
    service: &Service,
    former: &Service,
    tasks: &[&Task],
    plan: &SlotPlan<'_>,
) -> SlotState {
    let excluded = match plan.slot {
        Slot::Node(id) => {
            let node = facts.view.nodes.get(&id);
            !node.is_some_and(|node| meets_constraints(former, node))
        }
        Slot::Replica(_) | Slot::Job { .. } | Slot::JobNode { .. } => false,
    };
    if plan.keep.is_some_and(slot::runs) || plan.held || excluded {
        return SlotState::Done;
    }
    if retry_awaited_until(facts, tasks, plan).is_some() {
        return SlotState::Trying;
    }
    let update = service.update.as_ref();
    let marked = tasks.iter().any(|task| {
        let failed = task.restart.failed_update;
        failed.is_some() && failed == update.map(|update| update.id)
    });
    let fails = |update| stage(facts, service, update, plan) == Stage::Failed;
    let failed = marked || update.is_some_and(fails);
    if is_served_as_before(plan) {
        return if failed { SlotState::Failed } else { SlotState::Trying };
    }
    if failed {
        return SlotState::Down;
    }
    let is_back = tasks.iter().any(|task| task.is_active() && is_current(task, former));
    let replaced = matches!(plan.next, Next::Create { .. }) || is_back && plan.keep.is_none();
    if replaced { SlotState::Lost } else { SlotState::Trying }
}
