//! Global services: one slot on each node that meets the constraints.
//!
//! Each slot belongs to a node. An unreachable node keeps its slot, a paused node keeps its task, and a drained
//! node loses its task without replacement. If an update changes the constraints so that they exclude a node,
//! that node loses its task when the update is complete.

use std::collections::BTreeMap;

use swarm_model::node::{Availability, Node};
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::update::UpdateState;
use swarm_model::view::View;

use super::paced;
use super::permits::{Missing, PlannedSlot};
use super::slot::{self, Next, SlotPlan};
use super::update::{self, Steering};
use super::update_monitor::unproven_until;
use super::{Round, by_slot, template_choice};
use crate::enforcer::{is_left_behind, meets_constraints, takes};
use crate::lifecycle;
use crate::round_context::Host;
use crate::scheduler::Wish;

/// Decides for a global service.
pub(super) fn plan<'a>(round: &mut Round<'a, '_>, tasks: &[&'a Task]) {
    let mut slots: BTreeMap<Slot, &[&'a Task]> = by_slot(tasks).collect();
    let mut live: Vec<(&Node, &[&'a Task], SlotPlan<'a>)> = Vec::new();
    let view = round.facts.view;
    let former = round.facts.former.get(&round.service.id);
    for (id, node) in &view.nodes {
        let slot = Slot::Node(*id);
        if !meets_constraints(round.service, node) {
            if former.is_some_and(|former| meets_constraints(former, node)) {
                slots.entry(slot).or_default();
            }
            continue;
        }
        let tasks = slots.remove(&slot).unwrap_or_default();
        live.push((node, tasks, assess(round, node, slot, tasks)));
    }
    let planned = live.iter_mut().map(|(_, tasks, plan)| PlannedSlot { tasks, plan }).collect();
    let rollout = round.service.spec.rollout.as_ref();
    let steering = match rollout {
        Some(rules) => {
            paced::steer(round, rules, planned, &mut paced::Others::default());
            Steering::GoOn { former: None, fresh: 0 }
        }
        None => update::steer(round, planned, Missing::default()),
    };
    let Steering::GoOn { former, .. } = steering else { return };
    let over = rollout.is_some()
        || has_taken_over(round, live.iter().filter_map(|(_, _, plan)| plan.keep));
    for (node, tasks, plan) in live {
        round.act(tasks, plan, Wish::on(node.id));
    }
    let mut left = Vec::new();
    for (slot, tasks) in slots {
        left.extend(leave(round, former, slot, tasks, over));
    }
    round.draft.give_way_within_budget(round.facts, round.service, &left);
}

/// Whether no update is unfinished, and one of `tasks` is running and is past the update's monitor time.
fn has_taken_over<'a>(
    round: &mut Round<'a, '_>,
    mut tasks: impl Iterator<Item = &'a Task>,
) -> bool {
    if round.service.update.as_ref().is_some_and(UpdateState::is_open) {
        return false;
    }
    let (facts, service) = (round.facts, round.service);
    tasks.any(|task| {
        let unproven = unproven_until(facts, service, task);
        unproven.into_iter().for_each(|at| round.wake(at));
        slot::runs(task) && unproven.is_none()
    })
}

/// Stops the `tasks` of a slot whose node was removed or is excluded by the constraints.
///
/// During an update, `former` is the service with its previous template. A task that was placed under the previous
/// constraints keeps running until the update is `over` or the task's node is drained. This function then returns
/// the task instead of stopping it. The caller stops the task only if enough other tasks stay available.
fn leave<'a>(
    round: &mut Round<'a, '_>,
    former: Option<&'a Service>,
    slot: Slot,
    tasks: &[&'a Task],
    over: bool,
) -> Vec<&'a Task> {
    let Round { facts, service, .. } = *round;
    let node = match slot {
        Slot::Node(id) => facts.view.nodes.get(&id),
        Slot::Replica(_) | Slot::Job { .. } | Slot::JobNode { .. } => None,
    };
    let Some(node) = node else {
        round.remove_tasks(tasks);
        return Vec::new();
    };
    if let Some(former) = former.filter(|former| meets_constraints(former, node)) {
        let mut plan = template_choice::assess_as_before(facts, former, slot, tasks);
        heed(round.facts.view, node, &mut plan);
        round.act(tasks, plan, Wish::on(node.id));
        return Vec::new();
    }
    let (serving, rest): (Vec<&Task>, Vec<_>) = tasks.iter().copied().partition(|task| {
        task.is_active() && slot::runs(task) && is_left_behind(service, task, node)
    });
    for task in rest {
        // A stopped task is removed when it has ended.
        if task.desired == DesiredState::Shutdown && !task.status.state.is_terminal() {
            lifecycle::give_up_lost(facts, task, round.draft);
        } else {
            lifecycle::remove_task(facts, task, round.draft);
        }
    }
    if over || node.spec.availability == Availability::Drain { serving } else { Vec::new() }
}

fn assess<'a>(round: &Round<'a, '_>, node: &Node, slot: Slot, tasks: &[&'a Task]) -> SlotPlan<'a> {
    let mut plan = template_choice::assess(round.facts, round.service, slot, tasks);
    if let Some(turn) = &mut plan.turn {
        heed(round.facts.view, node, turn);
    }
    heed(round.facts.view, node, &mut plan);
    if matches!(round.facts.host(Some(node.id)), Host::Down(_)) {
        leave_update(round.service, &mut plan);
    }
    plan
}

/// Takes a slot whose node is down out of an unfinished update, by stopping a new task that still waits for the
/// node. That task would hold a permit, and would fail after the start time-out. The slot gets another task when
/// its node returns. A task that records a failure of the new version stays, so that the failure still counts.
fn leave_update(service: &Service, plan: &mut SlotPlan<'_>) {
    let Some(update) = service.update.as_ref().filter(|update| update.is_open()) else { return };
    let waits = |task: &Task| task.node.is_none() && task.restart.failed_update != Some(update.id);
    if plan.turn.is_none() && plan.keep.is_some_and(waits) {
        plan.stop.extend(plan.keep.take());
    }
}

/// Adjusts a slot's plan for the availability and the taints of the slot's node.
fn heed(view: &View, node: &Node, plan: &mut SlotPlan<'_>) {
    if node.spec.availability == Availability::Drain {
        let old = plan.old.take().map(|old| old.task);
        let (serve, wait): (Vec<_>, _) =
            plan.keep.take().into_iter().chain(old).partition(|task| slot::runs(task));
        plan.overdue = serve;
        plan.stop.extend(wait);
    }
    if let Next::Create { .. } = plan.next
        && !(takes(view, plan.service, node) && meets_constraints(plan.service, node))
    {
        plan.next = Next::Nothing;
    }
}
