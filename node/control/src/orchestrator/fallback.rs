//! Keeps the previous version running during a paced rollout, as the old ReplicaSet of a Deployment does.
//!
//! Only `max_unavailable` slots may depend on a new task that is not available. In each other slot, a task of the
//! previous version that ends or must move is replaced in that version. Such a slot has one plan for each version,
//! so that neither waits for the other. The module `paced` decides when the previous version leaves a slot.

use swarm_model::ordering::OrderBy as _;
use swarm_model::rollout::{Replacement, RolloutSpec};
use swarm_model::service::{Service, ServiceMode};
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::update::Order;

use super::placement_request::Old;
use super::round::Round;
use super::slot::{Next, SlotPlan, assess_as};
use crate::anchoring::forbids_return;
use crate::availability::is_available;
use crate::enforcer::Stance;
use crate::round_context::{Host, is_current};
use crate::scheduler::Wish;

/// The service with the template that its rollout keeps running. As in Kubernetes, only a rolling replacement of
/// interchangeable replicas has one.
pub(super) fn version<'a>(round: &Round<'a, '_>, rules: &RolloutSpec) -> Option<&'a Service> {
    let spec = &round.service.spec;
    let applies = rules.replacement == Replacement::Rolling
        && matches!(spec.mode, ServiceMode::Replicated { .. })
        && !rules.is_ordered
        && !spec.has_identity();
    let former = round.facts.former.get(&round.service.id).filter(|_| applies)?;
    // A version that was scaled to zero stays there.
    let mut tasks = round.facts.view.tasks_of(former.id);
    tasks
        .any(|task| is_current(task, former) && task.desired != DesiredState::Remove)
        .then_some(former)
}

/// Whether the slot has neither an available task nor an outdated one that may become available.
pub(super) fn is_vacant(round: &Round<'_, '_>, plan: &SlotPlan<'_>) -> bool {
    !plan.held
        && available(round, plan).is_none()
        && plan.old.is_none_or(|old| old.stance != Stance::Outdated)
}

fn available<'a>(round: &Round<'_, '_>, plan: &SlotPlan<'a>) -> Option<&'a Task> {
    let mut tasks = plan.keep.into_iter().chain(plan.old.map(|old| old.task));
    tasks.find(|task| is_available(round.facts.view, round.service, task))
}

/// Adds a plan for `former` to each slot that needs one, and leaves up to `most` slots vacant. Returns how many
/// more slots may be vacant.
pub(super) fn assess<'a>(
    round: &Round<'a, '_>,
    former: &'a Service,
    slots: &mut [(&[&'a Task], SlotPlan<'a>)],
    most: usize,
) -> usize {
    let mut vacant = Vec::new();
    for (tasks, plan) in slots.iter_mut().rev() {
        let is_behind = plan.service.template_version == former.template_version;
        let is_ahead = available(round, plan).is_some_and(|task| !is_current(task, former));
        if plan.held || is_behind || is_ahead {
            continue;
        }

        let is_settled = |task: &Task| {
            task.desired == DesiredState::Running
                && plan.old.is_some_and(|it| it.task.id == task.id && it.stance == Stance::Outdated)
        };
        let is_moving = tasks.iter().any(|task| {
            task.is_active()
                && is_current(task, former)
                && matches!(round.facts.host(task.node), Host::Alive(_) | Host::Unplaced)
                && !is_settled(task)
        });
        if is_moving && may_return(round, former, tasks, plan) {
            split(round, former, tasks, plan);
        } else if is_vacant(round, plan) {
            vacant.push((may_return(round, former, tasks, plan), *tasks, plan));
        }
    }

    let left = most.saturating_sub(vacant.len());
    vacant.order_by_key(|(is_allowed, _, plan)| (*is_allowed, plan.keep.is_none()));
    for (is_allowed, tasks, plan) in vacant.into_iter().skip(most) {
        if is_allowed {
            split(round, former, tasks, plan);
        }
    }
    left
}

/// Whether the slot's state and its other tasks allow a task of `former`.
fn may_return(
    round: &Round<'_, '_>,
    former: &Service,
    tasks: &[&Task],
    plan: &SlotPlan<'_>,
) -> bool {
    let orders = [round.service.update_order(), former.update_order()];
    let is_taken = orders.contains(&Some(Order::StopFirst))
        && tasks.iter().any(|task| task.takes_slot() && !is_current(task, former));
    !is_taken
        && !forbids_return(round.facts.view, round.service, plan.slot, former.template_version)
}

/// Plans the tasks of `former` apart from the slot's other tasks. The rollout sees them as one outdated task.
fn split<'a>(
    round: &Round<'a, '_>,
    former: &'a Service,
    tasks: &[&'a Task],
    plan: &mut SlotPlan<'a>,
) {
    let (previous, others) = by_version(former, tasks);
    let fallback = assess_as(round.facts, former, plan.slot, &previous);
    if matches!(fallback.next, Next::Finished { .. }) {
        return;
    }

    *plan = assess_as(round.facts, round.service, plan.slot, &others);
    plan.stop.extend(plan.old.map(|old| old.task));
    plan.overdue.clear();
    let serving = fallback.old.map(|old| old.task).or(fallback.keep);
    plan.old = serving.map(|task| Old { task, stance: Stance::Outdated });
    if fallback.keep.is_none() {
        plan.next = Next::Nothing;
    }
    plan.fallback = Some(Box::new(fallback));
}

/// The tasks of `former`, and the others.
fn by_version<'a>(former: &Service, tasks: &[&'a Task]) -> (Vec<&'a Task>, Vec<&'a Task>) {
    tasks.iter().copied().partition(|task| is_current(task, former))
}

/// Carries out the plan of a slot, and its fallback if it has one.
pub(super) fn act<'a>(round: &mut Round<'a, '_>, tasks: &[&'a Task], mut plan: SlotPlan<'a>) {
    let wish = Wish::at_home(round.facts.view, plan.service, plan.slot);
    let Some(fallback) = plan.fallback.take() else { return round.act(tasks, plan, wish) };
    let (previous, others) = by_version(fallback.service, tasks);
    // The rollout may just have stopped the task.
    if plan.old.take().is_none_or(|old| !round.draft.has_touched(old.task)) {
        let wish = Wish::at_home(round.facts.view, fallback.service, plan.slot);
        round.act(&previous, *fallback, wish);
    }
    round.act(&others, plan, wish);
}
