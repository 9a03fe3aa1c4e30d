//! The progress of one slot in an update, derived from its tasks.
//!
//! A new task is *proven* once it has run for the monitor time of the update policy. In this file, a *version* is
//! a template of the service.

use std::time::Duration;

use swarm_model::node::Availability;
use swarm_model::restart::RestartRecord;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::units::Timestamp;
use swarm_model::update::{Order, UpdateKind, UpdateState};

use super::clock::{ahead, heard_at, over_at};
use super::overlap::{Overlap, time_alone};
use super::slot::{self, Next, SlotPlan};
use super::update_monitor::is_unhealthy;
use crate::enforcer::{Stance, is_staged, meets_constraints};
use crate::holds;
use crate::host_ports::{outnumbers_nodes, tasks_per_node};
use crate::round_context::{Gate, RoundContext, is_bound, is_current};

/// How long a task waits for a node before its slot counts as [`Stage::Unplaced`].
const PLACE_WITHIN: Duration = Duration::from_secs(5);
/// How long a new task waits for a node before its slot fails, if all suitable nodes are drained, paused or
/// tainted. The delay gives the scheduler time to record why the task has no node.
const ALL_CLOSED: Duration = Duration::from_secs(1);

/// The progress of one slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The slot has a running task of an older template, and no new task yet.
    Old,
    /// The slot's new task is starting, or has to prove itself.
    Moving {
        /// When to check the slot again even if no event occurs.
        until: Option<Timestamp>,
        /// Whether the task has proven itself, so that only the delay before the next slot's turn remains.
        proven: bool,
    },
    /// The slot is updated, or nothing can be done for it.
    Done,
    /// The slot has no running task, and no node for its new one. That is no failure of the version in a rollback,
    /// or if the service has more tasks than its nodes take.
    Unplaced,
    /// The slot's new task ended too early, or does not reach Running.
    Failed,
    /// The slot's new task failed, and a task of the previous version is starting.
    FallingBack {
        /// The time at which the task of the previous version counts as overdue.
        until: Option<Timestamp>,
    },
}

/// Whether a task of the previous version runs in the slot.
pub(super) fn is_served_as_before(plan: &SlotPlan<'_>) -> bool {
    plan.old.is_some_and(|old| old.stance == Stance::Outdated)
}

/// Whether the slot waits for a retry, because the new version failed there during the current update.
pub(super) fn waits(service: &Service, plan: &SlotPlan<'_>) -> bool {
    let Next::Create { seed, voluntary: true } = plan.next else { return false };
    let update = service.update.as_ref().map(|update| update.id);
    let failed = update.is_some() && seed.record.failed_update == update;
    failed && plan.turn.is_none() && is_served_as_before(plan)
}

/// Whether a failed slot holds a permit. The slot holds a permit if its new task has a node while the old task is
/// still running.
pub(super) fn holds_permit(plan: &SlotPlan<'_>) -> bool {
    let placed = match (plan.keep, plan.next) {
        (Some(keep), _) => keep.node.is_some(),
        (None, Next::Create { voluntary, .. }) => !voluntary,
        (None, Next::Nothing | Next::Wait | Next::Finished { .. }) => false,
    };
    placed && is_served_as_before(plan)
}

/// Whether a slot has not been changed yet, and waits for its turn.
pub(super) fn wants_permit(plan: &SlotPlan<'_>) -> bool {
    if plan.fell_back {
        return false;
    }
    match (plan.turn.as_ref().map(|turn| turn.next), plan.next) {
        (Some(Next::Create { .. }), _) | (None, Next::Create { voluntary: true, .. }) => true,
        (Some(Next::Nothing | Next::Wait | Next::Finished { .. }) | None, _) => false,
    }
}

/// Determines the progress of a slot.
pub(super) fn stage(
    facts: RoundContext<'_>,
    service: &Service,
    update: &UpdateState,
    plan: &SlotPlan<'_>,
) -> Stage {
    let moving = Stage::Moving { until: None, proven: false };
    if plan.fell_back {
        return falling_back(facts, service, plan);
    }
    if waits(service, plan) {
        return Stage::Failed;
    }
    if wants_permit(plan) {
        return Stage::Old;
    }
    let plan = plan.turn.as_deref().unwrap_or(plan);
    // If a task of the new version only has to move to another node, the slot is done. The task's replacement is
    // not part of the update.
    let moves = plan.old.map(|old| old.task).filter(|task| is_current(task, service));
    let Some(keep) = plan.keep else {
        return match (plan.next, moves) {
            (Next::Nothing, _) => Stage::Done,
            (Next::Finished { under, .. }, _) if under == Some(update.id) => Stage::Failed,
            (Next::Finished { .. }, _) => Stage::Done,
            (Next::Create { seed, .. }, _) if seed.record.failed_update == Some(update.id) => {
                Stage::Failed
            }
            (Next::Create { .. }, Some(moves)) => proof(facts, service, update, plan, moves),
            (Next::Create { .. } | Next::Wait, _) => moving,
        };
    };
    let may_recover = holds::waits_for_retries(service) && slot::runs(keep);
    if keep.restart.failed_update == Some(update.id) && !may_recover {
        return Stage::Failed;
    }
    if keep.status.outlives_program() || slot::runs(keep) && is_unhealthy(keep) {
        // The program has exited or is about to be stopped. The result is decided when the whole task has ended.
        return moving;
    }
    match moves.or_else(|| Some(keep).filter(|keep| slot::runs(keep))) {
        Some(runs) => proof(facts, service, update, plan, runs),
        None => start(facts, service, update, plan, keep),
    }
}

/// The progress of a slot in which `task` of the new version is running.
fn proof(
    facts: RoundContext<'_>,
    service: &Service,
    update: &UpdateState,
    plan: &SlotPlan<'_>,
    task: &Task,
) -> Stage {
    // A task from before this update already counts as proven.
    let ran_at = task.ran_at.filter(|_| task.update == Some(update.id));
    let Some(ran_at) = ran_at else { return Stage::Done };
    let policy = service.update_policy();
    let monitor = Duration::from_millis(policy.monitor_ms);
    let turn = monitor.saturating_add(Duration::from_millis(policy.delay_ms));
    if let Some(at) = over_at(facts, ran_at, monitor) {
        return Stage::Moving { until: Some(at), proven: false };
    }
    // An old task on the same node may answer the new task's health command. The new task must then also stay
    // healthy for some time after the old task has ended. A rollback skips this wait, because the version that it
    // restores has already proven itself.
    let alone = time_alone(task).filter(|_| update.kind == UpdateKind::Update);
    let until = match (alone, plan.overlap) {
        (None, _) | (_, Overlap::None) => None,
        (Some(_), Overlap::Ongoing) => return Stage::Moving { until: None, proven: false },
        (Some(alone), Overlap::Ended { at }) => over_at(facts, at, alone),
    };
    match (until, ahead(ran_at, turn, facts.now)) {
        (Some(at), _) => Stage::Moving { until: Some(at), proven: false },
        (None, Some(at)) => Stage::Moving { until: Some(at), proven: true },
        (None, None) => Stage::Done,
    }
}

/// The progress of a slot in which `task` of the new version is not running yet.
fn start(
    facts: RoundContext<'_>,
    service: &Service,
    update: &UpdateState,
    plan: &SlotPlan<'_>,
    task: &Task,
) -> Stage {
    let own = task.update == Some(update.id);
    let made_at = if own { task.meta.created_at } else { update.started_at };
    // Time spent waiting for other services does not count towards the start time-out.
    let open_since = match facts.gates.get(&service.id) {
        Some(Gate::Shut { .. }) => return Stage::Moving { until: None, proven: false },
        Some(Gate::Open { since }) => *since,
        None => made_at,
    };
    let mut begun = task.not_before.map_or(made_at, |at| at.max(made_at)).max(open_since);
    // Time spent waiting for the old task to stop does not count either.
    if is_staged(task) && task.status.state >= ObservedState::Ready {
        return Stage::Moving { until: None, proven: false };
    }
    begun = released_at(service, plan, task).map_or(begun, |at| at.max(begun));
    if holds::waits_for_nodes(service) {
        if task.node.is_none() {
            return Stage::Moving { until: None, proven: false };
        }
        // The time of the assignment is not stored, so the time-out counts from the last change of state.
        begun = begun.max(task.meta.updated_at.min(task.status.since));
    }
    let lacks_a_place = task.node.is_none() && plan.old.is_none() && !plan.ending;
    if lacks_a_place
        && (update.kind == UpdateKind::Rollback || outnumbers_nodes(facts.view, service))
    {
        return match over_at(facts, begun, PLACE_WITHIN) {
            Some(at) => Stage::Moving { until: Some(at), proven: false },
            None => Stage::Unplaced,
        };
    }
    if plan.old.is_none() && !is_bound(task.slot) && tasks_per_node(service) > 0 {
        // The task may have waited beyond the number of nodes, without a time-out, until one more was open.
        let opened = facts.view.nodes.values().map(|it| it.meta.updated_at).max();
        let assigned = task.node.map(|_| task.meta.updated_at.min(task.status.since));
        begun = assigned.or(opened).map_or(begun, |at| at.max(begun));
    }
    let mut timeout = start_timeout(service, task);
    if update.kind == UpdateKind::Update && task.node.is_none() && are_all_closed(facts, service) {
        timeout = timeout.min(ALL_CLOSED);
    }
    let due = begun.after(timeout).max(heard_at(facts, begun).unwrap_or_default());
    if due <= facts.now {
        return Stage::Failed;
    }
    Stage::Moving { until: Some(due.min(facts.now.after(timeout))), proven: false }
}

/// When the prepared `task` was allowed to start, if it may have been staged. That time is not stored, so the
/// task's last change takes its place.
fn released_at(service: &Service, plan: &SlotPlan<'_>, task: &Task) -> Option<Timestamp> {
    if task.status.state == ObservedState::Ready {
        return Some(task.meta.updated_at);
    }
    let has_followed = plan.old.is_none() && service.update_order() != Some(Order::StartFirst);
    (has_followed && task.status.state == ObservedState::Starting)
        .then(|| task.meta.updated_at.min(task.status.since))
}

/// How long an update of `service` waits for `task` to run. A health probe with Docker's timing gets one more
/// interval, because the task cannot become healthy before its first probe.
pub(super) fn start_timeout(service: &Service, task: &Task) -> Duration {
    let is_starting = task.status.state == ObservedState::Starting;
    let late = task.template.health.as_ref().filter(|probe| probe.docker_timing && is_starting);
    let extra = late.map_or(0, |probe| probe.interval_ms);
    Duration::from_millis(service.update_policy().start_timeout_ms.saturating_add(extra))
}

/// Until when a slot waits for a staged retry for which its old task was stopped; `None` if there is no such
/// retry, or if it is overdue. A fallback before that time would have stopped the old task for nothing.
pub(super) fn retry_awaited_until(
    facts: RoundContext<'_>,
    tasks: &[&Task],
    plan: &SlotPlan<'_>,
) -> Option<Timestamp> {
    let service = plan.service;
    let update = service.update.as_ref().map(|update| update.id)?;
    let is_marked = |task: &Task| task.restart.failed_update == Some(update);
    let keep = plan.keep.filter(|it| is_marked(it) && it.node.is_some() && !slot::runs(it))?;
    let has_fallen_back = tasks.iter().any(|it| is_marked(it) && !is_current(it, service));
    if plan.old.is_some() || has_fallen_back || service.update_order() != Some(Order::StopFirst) {
        return None;
    }
    let is_prepared = is_staged(keep) && keep.status.state >= ObservedState::Ready;
    let begun = if is_prepared { facts.now } else { keep.meta.updated_at };
    over_at(facts, begun, start_timeout(service, keep))
}

/// Whether users have drained, paused or tainted every node that meets the constraints of `service`. Waiting does
/// not help in that case. In contrast, a node that is only down or full may become available by itself.
fn are_all_closed(facts: RoundContext<'_>, service: &Service) -> bool {
    let nodes = facts.view.nodes.values();
    let mut suitable = nodes.filter(|node| meets_constraints(service, node)).peekable();
    suitable.peek().is_some()
        && suitable.all(|node| {
            node.spec.availability != Availability::Active
                || !crate::taints::admits(facts.view, service, node)
        })
}

/// The progress of a slot that falls back to the previous version. The update does not wait for the slot if the
/// previous version fails as well, or if the slot's task finds no node in time.
fn falling_back(facts: RoundContext<'_>, service: &Service, plan: &SlotPlan<'_>) -> Stage {
    let fails = |record: RestartRecord| record.streak > 1;
    match (plan.keep, plan.next) {
        (Some(keep), _) if slot::runs(keep) || fails(keep.restart) => Stage::Failed,
        (Some(keep), _) => {
            let made_at = keep.not_before.unwrap_or_default().max(keep.meta.created_at);
            let patience = start_timeout(service, keep);
            let until = over_at(facts, made_at, patience);
            until.map_or(Stage::Failed, |at| Stage::FallingBack { until: Some(at) })
        }
        (None, Next::Create { seed, .. }) if fails(seed.record) => Stage::Failed,
        (None, Next::Create { .. } | Next::Wait) => Stage::FallingBack { until: None },
        (None, Next::Nothing | Next::Finished { .. }) => Stage::Failed,
    }
}
