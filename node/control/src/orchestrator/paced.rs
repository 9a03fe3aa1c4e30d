//! Rollouts by a [`RolloutSpec`]: which outdated tasks stop, and which slots get a task now.
//!
//! The module `slot` keeps each outdated task as its slot's `old`, and asks for a successor. This module grants or
//! postpones that request. The module `fallback` replaces the outdated tasks that are lost or drained.

use swarm_model::ordering::OrderBy as _;
use swarm_model::rollout::{Replacement, RolloutSpec};
use swarm_model::service::ServiceMode;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::update::{Order, UpdateStep};

use super::fallback;
use super::permits::{PlannedSlot, quota_permits};
use super::placement_request::Trial;
use super::round::Round;
use super::slot::{Next, SlotPlan, is_stopping};
use crate::availability::{self, is_available};
use crate::enforcer::Stance;
use crate::holds;
use crate::round_context::is_current;

/// The slots of a service that are not planned one by one.
#[derive(Debug, Default)]
pub(super) struct Others {
    /// The number of wanted slots that have no task, or only one that is ending.
    pub(super) missing: usize,
    /// The numbers of the missing slots that get a task now, in ascending order.
    pub(super) open: Vec<u32>,
    /// Whether unwanted slots still have tasks.
    pub(super) is_shrinking: bool,
}

/// Takes the rollout one step further. `slots` must be in ascending order.
pub(super) fn steer<'a>(
    round: &mut Round<'a, '_>,
    rules: &RolloutSpec,
    slots: Vec<PlannedSlot<'_, 'a>>,
    others: &mut Others,
) {
    let (facts, service) = (round.facts, round.service);
    // A node that is down, or takes no new task, does not hold up a global service.
    let counts = |it: &&mut SlotPlan<'_>| {
        matches!(it.slot, Slot::Replica(_)) || it.keep.is_some() || it.next != Next::Nothing
    };
    let mut plans: Vec<&mut SlotPlan<'a>> =
        slots.into_iter().map(|it| it.plan).filter(counts).collect();
    let is_done = |it: &&mut SlotPlan<'_>| {
        it.old.is_none()
            && has_successor(round, it)
            && it.keep.is_some_and(|it| is_current(it, service))
    };
    if service.is_rolling() && others.missing == 0 && plans.iter().all(is_done) {
        let reason = if plans.is_empty() { "no task ran the new version" } else { "" };
        round.draft.step_update(service, UpdateStep::Complete { reason: reason.to_owned() });
    }
    replace(round, rules, &mut plans, others);
    let remains = |it: &Task| !is_current(it, service) && is_stopping(facts, it);
    let is_emptying = rules.replacement == Replacement::Recreate
        && !holds::keeps_template(service, Slot::Replica(u32::MAX))
        && (facts.view.tasks_of(service.id).any(|it| remains(it))
            || plans.iter().any(|it| {
                it.old
                    .iter()
                    .map(|it| it.task)
                    .chain(it.stop.iter().copied())
                    .any(|it| !is_current(it, service))
            })
            || others.is_shrinking && service.is_rolling());
    let highest = if is_emptying {
        None
    } else if rules.is_ordered {
        let numbers = (rules.slot_offset + 1..).zip(&plans);
        let served =
            numbers.take_while(|(number, it)| it.slot.number() == *number && is_served(round, it));
        Some(served.last().map_or(rules.slot_offset, |it| it.0) + 1)
    } else {
        Some(u32::MAX)
    };
    others.open.retain(|it| Some(*it) <= highest);
    for plan in plans.iter_mut().filter(|it| Some(it.slot.number()) > highest) {
        plan.next = Next::Nothing;
    }
    mark_time(round);
}

/// Whether the slot has an available task.
pub(super) fn is_served(round: &Round<'_, '_>, plan: &SlotPlan<'_>) -> bool {
    has_successor(round, plan)
        || plan.old.is_some_and(|it| is_available(round.facts.view, round.service, it.task))
}

fn has_successor(round: &Round<'_, '_>, plan: &SlotPlan<'_>) -> bool {
    plan.keep.is_some_and(|it| is_available(round.facts.view, round.service, it))
}

/// How many of the `replicas` slots of a rolling replacement may have no available task.
pub(super) fn max_unavailable(
    round: &Round<'_, '_>,
    rules: &RolloutSpec,
    replicas: usize,
) -> usize {
    let (_, unavailable) =
        rules.limits(replicas, round.service.spec.mode == ServiceMode::Global {});
    unavailable.max(usize::from(round.service.update_order() == Some(Order::StopFirst)))
}

/// How many more slots may have two tasks, and how many may have none that is available.
fn limits(
    round: &Round<'_, '_>,
    rules: &RolloutSpec,
    plans: &[&mut SlotPlan<'_>],
    others: &Others,
) -> (usize, usize) {
    let (service, all) = (round.service, plans.len() + others.missing);
    let unavailable = max_unavailable(round, rules, all);
    let (surge, _) = rules.limits(all, service.spec.mode == ServiceMode::Global {});
    if rules.replacement == Replacement::Recreate {
        (0, usize::MAX)
    } else if rules.is_ordered && others.is_shrinking {
        (0, 0)
    } else if service.update_order() == Some(Order::StopFirst) {
        (0, unavailable)
    } else {
        let with_new = plans.iter().filter(|it| it.keep.is_some());
        let doubled = with_new.filter(|it| it.old.is_some() || it.fallback.is_some()).count();
        (
            surge.min(quota_permits(round.facts.view, service, all)).saturating_sub(doubled),
            unavailable,
        )
    }
}

/// Decides for each outdated task whether it stops, gets a successor beside it, or waits.
fn replace<'a>(
    round: &mut Round<'a, '_>,
    rules: &RolloutSpec,
    plans: &mut [&mut SlotPlan<'a>],
    others: &Others,
) {
    let (service, former) = (round.service, fallback::version(round, rules));
    let (mut surge, most) = limits(round, rules, plans, others);
    let mut down = others.missing + plans.iter().filter(|it| !is_served(round, it)).count();
    // An old task that is not ready may recover, so a broken version must not replace all such tasks.
    let mut vacated = if former.is_some() {
        others.missing + plans.iter().filter(|it| fallback::is_vacant(round, it)).count()
    } else {
        plans
            .iter()
            .filter(|it| {
                it.old.is_none() && !is_served(round, it) && (it.keep.is_some() || it.ending)
            })
            .count()
    };
    let outdated = plans
        .iter_mut()
        .rev()
        .filter_map(|plan| Some((plan.old.filter(|it| it.stance == Stance::Outdated)?.task, plan)));
    let mut outdated: Vec<_> = outdated.collect();
    outdated.order_by_key(|(_, plan)| (is_served(round, plan), plan.keep.is_some()));
    for (old, plan) in outdated {
        let wanted = std::mem::replace(&mut plan.next, Next::Nothing);
        let is_proven = former.is_some_and(|former| is_current(old, former));
        let was_never_ready = !is_proven && !old.takes_work() && old.ran_at.is_none();
        let serves = is_served(round, plan);
        if has_successor(round, plan) {
            round.draft.give_way(old);
        } else if holds::keeps_template(service, plan.slot) {
            continue;
        } else if was_never_ready || (if serves { down } else { vacated }) < most {
            (down, vacated) = (down + usize::from(serves), vacated + 1);
            if old.node.is_some() {
                round.draft.give_way(old);
            } else {
                round.draft.stop(old);
            }
        } else if matches!(wanted, Next::Create { .. }) && surge > 0 {
            surge -= 1;
            (plan.next, plan.trial) = (wanted, Trial::First);
        }
    }
}

/// Touches the tasks that have become available or overdue, and asks for a round when the next one will.
fn mark_time(round: &mut Round<'_, '_>) {
    let (view, service) = (round.facts.view, round.service);
    let ripening = view
        .tasks_of(service.id)
        .filter_map(|it| Some((availability::available_at(service, it)?, &**it)));
    let late =
        availability::deadline(view, service).filter(|(at, task)| task.meta.updated_at < *at);
    for (at, task) in ripening.chain(late) {
        if at > round.facts.now {
            round.wake(at);
        } else {
            round.draft.explain(task, &task.status.error);
        }
    }
}
