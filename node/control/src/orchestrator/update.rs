//! Rolling updates: which slots with an outdated running task are replaced now, and what happens when new tasks
//! fail.
//! A *round* is one call of `reconcile`. A slot has its *turn* when the update moves it to the new version, which
//! is the service's new template. A replacement is *voluntary* if it can be postponed, because the current task
//! still works.
//!
//! This module keeps no state, so any leader can continue an update. The progress of a slot is derived from the
//! slot's tasks, and the progress of the whole update is derived from the service. A pause, a rollback or the
//! completion is proposed as a change that is guarded by the service's version, so each of these steps happens
//! only once.

use std::time::Duration;

use swarm_model::ordering::OrderBy as _;
use swarm_model::service::Service;
use swarm_model::units::Timestamp;
use swarm_model::update::{
    Canary, FailureAction, Order, UpdateKind, UpdatePhase, UpdateState, UpdateStep,
};

use super::clock::over_at;
use super::completed::{REPEATS, would_repeat};
use super::failure_text::{reason, with_cause, with_exposure};
use super::obstacles::{never_ready, unmet_constraints};
use super::permits::{Missing, PlannedSlot, Turns, most_permits};
use super::placement_request::Trial;
use super::rule::{SlotState, Step, step};
use super::slot::{Next, SlotPlan};
use super::stage::{Stage, holds_permit, is_served_as_before, stage, waits, wants_permit};
use super::{Round, addresses, handover, retry};
use crate::anchoring::{forbids_return, has_run};
use crate::enforcer::Stance;
use crate::holds;
use crate::host_ports::gives_up_port;

/// Number of slots that are replaced at the same time if no update policy applies. This is the case for outdated
/// tasks that remain after an update, and for an update that began under a release of `swarm` without update
/// policies.
const PARALLELISM: usize = 1;

/// Why a failed update of a service with state pauses.
const KEEPS_STATE: &str =
    "it is not rolled back, because a newer version may have converted its data";

/// Whether this round makes further decisions for the service.
#[derive(Debug, Clone, Copy)]
pub(super) enum Steering<'a> {
    /// The round continues with the service.
    GoOn {
        /// The service with its previous template, for slots that the update has not reached. `None` unless the
        /// update is still active after this plan.
        former: Option<&'a Service>,
        /// Number of empty slots that get the new version immediately.
        fresh: usize,
    },
    /// This plan changes the template of the service, so all further decisions are left to the next round.
    Halt,
}

/// Decides which voluntary replacements start now, and postpones all other voluntary replacements. Also takes the
/// update one step further if a step is due.
pub(super) fn steer<'a>(
    round: &mut Round<'a, '_>,
    mut slots: Vec<PlannedSlot<'_, 'a>>,
    missing: Missing,
) -> Steering<'a> {
    let service = round.service;
    // First record the tasks that this plan stops anyway, so that the decisions below take them into account.
    for stopped in slots.iter().flat_map(|slot| &slot.plan.stop) {
        round.draft.expect_end(stopped);
    }
    let Some(update) = &service.update else {
        allow(service, &mut slots, PARALLELISM);
        return Steering::GoOn { former: None, fresh: 0 };
    };
    let turns = match (update.phase, step(SlotState::Waiting, update.phase)) {
        (UpdatePhase::Rolling, Step::Turn) => roll(round, update, &mut slots, missing),
        (UpdatePhase::Paused | UpdatePhase::Completed, Step::Turn) => {
            allow(service, &mut slots, PARALLELISM);
            Some(Turns::default())
        }
        (
            UpdatePhase::Rolling | UpdatePhase::Paused | UpdatePhase::Completed,
            Step::Stay | Step::New | Step::Former | Step::Retry,
        ) => {
            allow(service, &mut slots, 0);
            Some(Turns::default())
        }
    };
    let Some(turns) = turns else {
        round.facts.view.tasks_of(service.id).for_each(|task| round.draft.expect_no_end(task));
        return Steering::Halt;
    };
    retry::assign(round, update, &mut slots, turns);
    handover::synchronise(service, &mut slots);
    let former = round.facts.former.get(&service.id).filter(|_| !turns.over);
    Steering::GoOn { former, fresh: turns.fresh }
}

/// Chooses the slots that get their turn in this round of an active update; `None` if the service returns to
/// another template.
fn roll<'a>(
    round: &mut Round<'a, '_>,
    update: &UpdateState,
    slots: &mut [PlannedSlot<'_, 'a>],
    missing: Missing,
) -> Option<Turns> {
    let service = round.service;
    let count = Tally { missing: missing.all, ..tally(round, update, slots) };
    let all = slots.len() + missing.all;
    let permille = usize::from(service.update_policy().max_failure_permille);
    let is_through = count.had_their_turn() && count.failed.is_empty();
    let unmet = unmet_constraints(round, update, slots, all)
        .or_else(|| is_through.then(|| never_ready(round, update, slots))?);
    if let Some(until) = unmet.as_ref().and_then(|unmet| unmet.until) {
        round.wake(until);
        return Some(Turns::default());
    }
    let unmet = unmet.map(|unmet| unmet.reason);
    let too_many = count.failed.len() * 1000 > permille * all;
    let too_many = || too_many.then(|| reason(update, slots, &count.failed, all));
    if let Some(reason) = unmet.clone().or_else(too_many) {
        match action(service, update) {
            FailureAction::Continue => {}
            FailureAction::Pause => {
                match retries_until(round, update, slots, &count).filter(|_| unmet.is_none()) {
                    Some(until) => round.wake(until),
                    None => {
                        let reason = with_cause(update, reason);
                        round.draft.step_update(service, UpdateStep::Pause { reason });
                    }
                }
                allow(service, slots, 0);
                return Some(Turns::default());
            }
            FailureAction::Rollback
                if would_repeat(round.facts.view, service)
                    || slots.iter().any(|it| {
                        has_converted(round, update, it) || is_past_return(round, it)
                    }) =>
            {
                let why =
                    if would_repeat(round.facts.view, service) { REPEATS } else { KEEPS_STATE };
                let reason = format!("{reason}; {why}");
                round.draft.step_update(service, UpdateStep::Pause { reason });
                allow(service, slots, 0);
                return Some(Turns::default());
            }
            FailureAction::Rollback => {
                let reason = with_exposure(round.facts.view, service, reason);
                round.draft.step_update(service, UpdateStep::RollBack { reason });
                return None;
            }
        }
    }
    if count.had_their_turn() && !awaits_promotion(service, update, &count) || unmet.is_some() {
        // A non-empty reason disqualifies the new version as a target for rollbacks.
        let reason = match (unmet, count.failed.len()) {
            (Some(unmet), _) => unmet,
            (None, 0) if count.turned == 0 => "no task ran the new version".to_owned(),
            (None, 0) if count.unplaced > 0 => {
                format!("{} of {all} tasks wait for a suitable node", count.unplaced)
            }
            (None, 0) => String::new(),
            (None, failed) => format!("{failed} of {all} tasks failed"),
        };
        complete(round, slots, reason);
        return Some(Turns { over: true, ..Turns::default() });
    }
    let free = free_permits(round, update, &count, all);
    // A hold excludes the slots up to some number from the update. The number of a new slot is not known here, so
    // a new slot first gets the previous version whenever the update has a hold.
    let open = if holds::holds_update(service) { 0 } else { missing.open };
    Some(assign_permits(round, slots, open, free))
}

/// Whether the new version has taken over `slot` and has run on the slot's state.
fn has_converted(round: &Round<'_, '_>, update: &UpdateState, slot: &PlannedSlot<'_, '_>) -> bool {
    let (view, service, plan) = (round.facts.view, round.service, &*slot.plan);
    !is_served_as_before(plan)
        && has_run(view, service, plan.slot)
        && forbids_return(view, service, plan.slot, update.from)
}

/// Whether a rollback would start its target on state that another version has used since. That version may also
/// come from an earlier update, which failed.
fn is_past_return(round: &Round<'_, '_>, slot: &PlannedSlot<'_, '_>) -> bool {
    let (view, service, plan) = (round.facts.view, round.service, &*slot.plan);
    let back = view.histories.get(&service.id).and_then(|it| it.proven(service.template_version));
    back.map(|it| it.template_version).is_some_and(|version| {
        plan.old.is_none_or(|old| old.task.template_version != version)
            && forbids_return(view, service, plan.slot, version)
    })
}

/// The time until which the update waits for its failed slots to recover; `None` if the update has to pause now.
/// The update waits only if every failed slot tries the new version again. A slot does so if its old task still
/// runs, or if there is no previous version to fall back to. The wait ends one start time-out after the last
/// progress in another slot.
fn retries_until(
    round: &Round<'_, '_>,
    update: &UpdateState,
    slots: &[PlannedSlot<'_, '_>],
    count: &Tally,
) -> Option<Timestamp> {
    let mut failed = count.failed.iter().filter_map(|at| slots.get(*at));
    let can_fall_back = round.facts.former.contains_key(&round.service.id);
    let are_retried = !can_fall_back
        || failed.all(|it| is_served_as_before(it.plan) || has_converted(round, update, it));
    if !holds::waits_for_retries(round.service) || !are_retried {
        return None;
    }
    let kept =
        slots.iter().filter(|it| !is_served_as_before(it.plan)).filter_map(|it| it.plan.keep);
    let progress = kept.filter(|it| it.update == Some(update.id)).filter_map(|it| it.ran_at).max();
    let timeout = Duration::from_millis(round.service.update_policy().start_timeout_ms);
    over_at(round.facts, progress.unwrap_or(update.started_at), timeout)
}

/// Completes the update. After that, no new task gets the previous version.
fn complete(round: &mut Round<'_, '_>, slots: &mut [PlannedSlot<'_, '_>], reason: String) {
    round.draft.step_update(round.service, UpdateStep::Complete { reason });
    slots.iter_mut().for_each(|slot| take_turn(round, slot.plan));
    allow(round.service, slots, PARALLELISM);
}

/// Replaces `plan` by the plan of the slot's turn, which may stop other tasks.
fn take_turn(round: &mut Round<'_, '_>, plan: &mut SlotPlan<'_>) {
    let Some(turn) = plan.turn.take() else { return };
    plan.stop.iter().for_each(|task| round.draft.expect_no_end(task));
    turn.stop.iter().for_each(|task| round.draft.expect_end(task));
    *plan = *turn;
}

/// The slots of an update, counted by progress.
#[derive(Debug, Default)]
struct Tally {
    /// Slots without any task.
    missing: usize,
    /// Slots that have not had their turn yet.
    old: usize,
    /// Slots that are being updated, and therefore hold a permit.
    moving: usize,
    /// Slots that are being updated and whose new task has not proven itself yet.
    unproven: usize,
    /// Failed slots that still hold a permit.
    again: usize,
    /// Failed slots that wait for a task of the previous version. These slots also hold a permit.
    falling_back: usize,
    /// Slots whose task finds no node, which is no failure.
    unplaced: usize,
    /// Slots that had their turn, regardless of the result.
    turned: usize,
    /// The positions of the failed slots in the list.
    failed: Vec<usize>,
}

impl Tally {
    /// Whether all slots have had their turn, and no new task still has to prove itself.
    fn had_their_turn(&self) -> bool {
        self.old == 0 && self.unproven == 0 && self.missing == 0 && self.falling_back == 0
    }
}

fn tally(round: &mut Round<'_, '_>, update: &UpdateState, slots: &[PlannedSlot<'_, '_>]) -> Tally {
    let mut count = Tally::default();
    for (at, slot) in slots.iter().enumerate() {
        match stage(round.facts, round.service, update, slot.plan) {
            Stage::Old => count.old += 1,
            // A slot that has no task and cannot get one does not count as having had its turn.
            Stage::Done if slot.plan.next == Next::Nothing && slot.plan.keep.is_none() => {}
            Stage::Done => count.turned += usize::from(slot.plan.turn.is_none()),
            Stage::Failed => {
                count.again += usize::from(holds_permit(slot.plan));
                count.failed.push(at);
            }
            Stage::Unplaced => count.unplaced += 1,
            Stage::FallingBack { until } => {
                // The update is not complete before the slot has a running task again.
                count.falling_back += 1;
                count.failed.push(at);
                until.into_iter().for_each(|at| round.wake(at));
            }
            Stage::Moving { until, proven } => {
                count.moving += 1;
                count.unproven += usize::from(!proven);
                until.into_iter().for_each(|at| round.wake(at));
            }
        }
    }
    count.turned += count.moving + count.unplaced + count.failed.len();
    count
}

/// The free capacity of an update.
#[derive(Debug, Clone, Copy)]
struct Free {
    /// How many more slots may be updated at the same time.
    permits: usize,
    /// How many more slots may have their turn.
    turns: usize,
}

/// Computes how many more slots may be updated. Once the canary's slots have had their turn and no new task still
/// has to prove itself, also records in the plan that the canary has been tried.
fn free_permits(
    round: &mut Round<'_, '_>,
    update: &UpdateState,
    count: &Tally,
    all: usize,
) -> Free {
    let service = round.service;
    let taken = count.moving + count.again + count.falling_back;
    let permits = most_permits(round.facts.view, service, all).saturating_sub(taken);
    let unbounded = Free { permits, turns: usize::MAX };
    let Some(canary) = canary_of(service, update, all) else { return unbounded };
    // The canary also counts as tried if some of its slots cannot be updated at all.
    let turned = count.turned - count.unplaced;
    let tried = turned >= canary && count.unproven == 0 || count.had_their_turn();
    if update.canary == Some(Canary::Trying) && tried {
        let promoted = service.update_policy().auto_promote && count.failed.is_empty();
        round.draft.step_update(service, UpdateStep::Prove { promoted });
        if promoted {
            return unbounded;
        }
    }
    Free { permits, turns: canary.saturating_sub(turned) }
}

/// Whether a user must promote the update before it can end. After a scale-down, the canary may cover all slots,
/// but the update still needs to be promoted.
fn awaits_promotion(service: &Service, update: &UpdateState, count: &Tally) -> bool {
    let promotes_itself = service.update_policy().auto_promote && count.failed.is_empty();
    match service.update_policy().canary.and(update.canary) {
        Some(Canary::Waiting) => true,
        Some(Canary::Trying) => count.turned > 0 && !promotes_itself,
        Some(Canary::Promoted) | None => false,
    }
}

/// How many of `all` slots may be updated before the update is promoted; `None` if there is no such limit.
fn canary_of(service: &Service, update: &UpdateState, all: usize) -> Option<usize> {
    match update.canary? {
        Canary::Trying | Canary::Waiting => {
            service.update_policy().canary.map(|share| share.of(all).clamp(1, all.max(1)))
        }
        Canary::Promoted => None,
    }
}

/// Gives the `free` permits to the slots that wait for a permit. Slots without a running task come first, and the
/// rest follow in the order of their numbers, which is descending for slots with an identity. Slots that get no
/// permit keep the previous version. `missing` is the number of empty slots, which may get permits as well.
fn assign_permits<'a>(
    round: &mut Round<'a, '_>,
    slots: &mut [PlannedSlot<'_, 'a>],
    missing: usize,
    Free { permits: free, turns }: Free,
) -> Turns {
    let service = round.service;
    let shut = round.facts.shut(service).is_some();
    let (mut free, mut refused) = (free.min(turns), 0);
    let waits = |plan: &SlotPlan<'_>| wants_permit(plan) && !waits(service, plan);
    let mut wanting: Vec<_> = slots.iter_mut().filter(|slot| waits(slot.plan)).collect();
    if service.spec.has_identity() {
        wanting.reverse();
    } else {
        // Services that swap host ports have to visit the nodes in the same order.
        wanting.order_by_key(|slot| {
            let old = slot.plan.old.filter(|old| gives_up_port(service, old.task));
            old.and_then(|old| old.task.node)
        });
    }
    let needed = free.min(wanting.len());
    let mut spare = addresses::spare(round.facts.view, service, needed);
    // A scarce address goes to the slot that has freed it.
    wanting.order_by_key(|slot| (slot.plan.is_served(), spare < needed && slot.plan.ending));
    let mut fresh = None;
    for PlannedSlot { plan, .. } in wanting {
        if plan.is_served() && fresh.is_none() {
            fresh = Some(missing.min(free));
            free -= missing.min(free);
        }
        // If the new task would have to wait for other services, do not stop an old task that could keep running.
        let stays = shut && could_stay(plan) || holds::is_held(service, plan.slot);
        if free == 0 || stays {
            refused += usize::from(!stays);
            if plan.turn.is_none() {
                plan.next = Next::Nothing;
            }
            continue;
        }
        let turn = plan.turn.as_deref().unwrap_or(plan);
        let outdated = turn.old.filter(|old| old.stance == Stance::Outdated);
        let lacks_address = spare == 0
            && outdated
                .is_some_and(|old| addresses::are_freed_by(round.facts.view, service, old.task));
        let stops =
            outdated.filter(|_| lacks_address || service.update_order() == Some(Order::StopFirst));
        // A staged task stops the old one later, when it is ready.
        let is_staged = stops.is_some() && !lacks_address && handover::can_stage(round.facts.view);
        let held_back = stops.is_some_and(|old| match is_staged {
            true => !round.draft.may_stop(round.facts, service, old.task, &turn.stop),
            false => !round.draft.give_way_within(round.facts, service, old.task, &turn.stop),
        });
        // Another slot has just taken the last address, so this one waits for that of its own old task.
        let awaits_address = spare == 0 && outdated.is_none() && turn.ending;
        free -= usize::from(awaits_address);
        if held_back || awaits_address {
            if plan.turn.is_none() {
                plan.next = Next::Nothing;
            }
            continue;
        }
        free -= 1;
        spare = spare.saturating_sub(usize::from(stops.is_none() || is_staged));
        take_turn(round, plan);
        match stops {
            Some(_) if !is_staged => plan.next = Next::Wait,
            Some(_) | None => plan.trial = Trial::First,
        }
    }
    let fresh = fresh.unwrap_or(missing.min(free));
    Turns { fresh, refused: refused.min(turns), over: false }
}

/// Whether a slot has a task that could keep running if the update did not replace it.
fn could_stay(plan: &SlotPlan<'_>) -> bool {
    if let Next::Create { voluntary: false, .. } = plan.next {
        return false;
    }
    let serves = plan.old.is_some_and(|old| match old.stance {
        Stance::Forbidden => false,
        Stance::Drained { .. } => plan.overdue.is_empty(),
        Stance::Good | Stance::Outdated | Stance::Evicted { .. } | Stance::Lost | Stance::Held => {
            true
        }
    });
    serves || plan.keep.is_some_and(|keep| keep.node.is_some())
}

/// The action after too many failures. A rollback is never rolled back.
fn action(service: &Service, update: &UpdateState) -> FailureAction {
    let asked = service.update_policy().failure_action;
    match update.kind {
        UpdateKind::Update => asked.unwrap_or(FailureAction::Rollback),
        UpdateKind::Rollback => match asked {
            Some(FailureAction::Continue) => FailureAction::Continue,
            Some(FailureAction::Pause | FailureAction::Rollback) | None => FailureAction::Pause,
        },
    }
}

/// Postpones voluntary replacements so that at most `most` replacements are in progress, including replacements
/// that started earlier. Retries of failed slots do not count.
fn allow(service: &Service, slots: &mut [PlannedSlot<'_, '_>], most: usize) {
    let mut in_progress = 0;
    let mut candidates = Vec::new();
    for PlannedSlot { plan, .. } in slots {
        in_progress += usize::from(plan.in_progress());
        if !matches!(plan.next, Next::Create { voluntary: true, .. }) || waits(service, plan) {
            continue;
        }
        if holds::is_held(service, plan.slot) && is_served_as_before(plan) {
            plan.next = Next::Nothing;
        } else {
            candidates.push(&mut plan.next);
        }
    }
    if service.spec.has_identity() {
        candidates.reverse();
    }
    for next in candidates.into_iter().skip(most.saturating_sub(in_progress)) {
        *next = Next::Nothing;
    }
}
