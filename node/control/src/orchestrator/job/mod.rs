//! Jobs: creates the tasks that active runs still need, and ends runs that cannot succeed.
//!
//! Successful tasks are not counted here: the state machine counts each one when it records the task's end. A
//! job's task is never replaced because of a new template or a drain. The task runs to completion, unless its node
//! is lost or the task is no longer allowed on that node.

mod attempt;
mod end;
mod history;
mod narrow;
mod rules;

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::job::Run;
use swarm_model::ordering::IntoMap as _;
use swarm_model::schedule::Overlap;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::view::View;

use self::attempt::{assess, still_there};
use self::end::{end_of, is_gone};
use super::clock::heard_at;
use super::placement_request::{PlacementRequest, Seed, Trial};
use super::slot::{Next, SlotPlan};
use super::{Round, by_slot};
use crate::anchoring::blocks_its_slot;
use crate::draft::CHANGES_MAX;
use crate::holds;
use crate::schedule::{Due, Schedule};
use crate::scheduler::Wish;

pub use self::end::waits_for;

/// Maximum number of tasks of a run that wait for a node. Without this limit, a job with 100,000 tasks would
/// create all of them at once as pending tasks.
const WAITING_MAX: usize = 256;

/// A slot of a run and its tasks.
type Occupied<'t, 'a> = (Slot, &'t [&'a Task]);

/// Decides which tasks and runs of a job start, stop or are removed. A *round* is one call of `reconcile`.
pub(super) fn plan<'a>(round: &mut Round<'a, '_>, tasks: &[&'a Task]) {
    let view = round.facts.view;
    if fire(round) || narrow::narrow(round) {
        // The new or changed run is visible in the next round, which follows at once.
        return;
    }
    let known: BTreeMap<u64, &Run> =
        view.runs_of(round.service.id).map(|run| (run.number, run.as_ref())).into_map();
    let mut active: BTreeMap<u64, Vec<Occupied<'_, 'a>>> =
        known.values().filter(|run| run.is_active()).map(|run| (run.number, Vec::new())).into_map();
    let ending = tasks.iter().any(|task| {
        ends_for_next(view, task) || blocks_its_slot(round.facts, task) && has_no_run(view, task)
    });
    for (slot, tasks) in by_slot(tasks) {
        let run = slot.run().and_then(|number| known.get(&number));
        match run.filter(|run| run.index_of(slot).is_some() && !run.is_dismissed) {
            None => round.remove_tasks(tasks),
            Some(run) => match active.get_mut(&run.number) {
                Some(slots) => slots.push((slot, tasks)),
                None => finish(round, slot, tasks),
            },
        }
    }
    let mut needed = BTreeSet::new();
    for (number, slots) in active {
        if let Some(run) = known.get(&number) {
            plan_run(round, run, slots, ending, &mut needed);
        }
    }
    history::trim(round, tasks, &needed);
}

/// Starts or skips the scheduled runs of the job that are due. Returns whether any were due.
fn fire(round: &mut Round<'_, '_>) -> bool {
    let service = round.service;
    let (Some(spec), Some(state)) = (&service.spec.schedule, service.schedule) else {
        return false;
    };
    if round.facts.still || holds::is_suspended(service) {
        return false;
    }
    // This is not expected to fail, because the API refuses unknown time zones.
    let Ok(schedule) = Schedule::new(spec) else { return false };
    let active = round.facts.view.runs_of(service.id).filter(|run| run.is_active());
    let busy = active.map(|run| run.started_at).max();
    if let Some(heard) = busy.and_then(|began| heard_at(round.facts, began)) {
        // Wait for the nodes' reports: the active run may have ended while there was no leader.
        round.wake(heard);
        return false;
    }
    let Due { mut fire, cursor, next } = schedule.due(state, round.facts.now, busy);
    next.into_iter().for_each(|at| round.wake(at));
    if let Some((rules, due)) = service.spec.run_rules.as_ref().zip(fire.last().copied()) {
        let is_late = rules
            .start_within_ms
            .is_some_and(|it| round.facts.now.since(due).as_millis() > u128::from(it));
        if is_late || busy.is_some() && spec.overlap == Overlap::Skip {
            return false;
        }
        fire = vec![due];
    }
    if let Some(cursor) = cursor {
        round.draft.fire(service, state.cursor, cursor, fire);
    }
    cursor.is_some()
}

/// Stops the remaining tasks of a slot that no longer needs a task.
fn finish<'a>(round: &mut Round<'a, '_>, slot: Slot, tasks: &[&'a Task]) {
    // A shortcut for the usual case: nearly all slots of a long job have a single task, which has ended.
    if let [task] = tasks
        && task.status.state.is_terminal()
        && task.desired < DesiredState::Remove
    {
        return;
    }
    let stop = tasks.iter().copied().filter(|task| task.is_active()).collect();
    let plan = SlotPlan { stop, ..SlotPlan::empty(round.service, slot) };
    round.act(tasks, plan, Wish::default());
}

/// Decides which tasks of one active run start or stop, and whether the run ends. `ending` tells whether tasks of
/// earlier runs may still be working. The run's unfinished slots that have tasks are added to `needed`.
fn plan_run<'a>(
    round: &mut Round<'a, '_>,
    run: &Run,
    slots: Vec<Occupied<'_, 'a>>,
    ending: bool,
    needed: &mut BTreeSet<Slot>,
) {
    let mut plans = Vec::with_capacity(slots.len());
    let (mut taken, rules) = (0, round.service.spec.run_rules.as_deref());
    for (slot, tasks) in slots {
        let done = run
            .index_of(slot)
            .is_some_and(|it| run.succeeded.contains(it) || run.failed.contains(it));
        if done || is_gone(round.facts, slot) {
            finish(round, slot, tasks);
            continue;
        }
        let mut plan = assess(round.facts, round.service, slot, tasks);
        let is_delayed = rules.is_some_and(|it| rules::keep_time(round, it, &mut plan));
        taken += usize::from(is_delayed || is_taken(tasks));
        needed.insert(slot);
        plans.push((tasks, plan));
    }
    if let Some(phase) = end_of(round, run, &plans) {
        for (tasks, plan) in plans {
            finish(round, plan.slot, tasks);
        }
        round.draft.end_run(round.service, run.number, phase);
        return;
    }
    if rules.is_some() {
        // Unlike a stopped task, a removed one does not count as failed.
        let most =
            if holds::suspends_runs(round.service) { 0 } else { max_concurrent(round.service) };
        let surplus: Vec<&Task> = plans.iter().filter_map(|it| it.1.keep).skip(most).collect();
        round.remove_tasks(&surplus);
    }
    if holds::suspends_runs(round.service) {
        plans.into_iter().for_each(|(tasks, plan)| finish(round, plan.slot, tasks));
        return;
    }
    // Tasks of an earlier run may still be doing the same work.
    let may_start = (!ending || may_overlap(round.service))
        && !rules.is_some_and(|it| rules::is_draining(it, run));
    let mut free = if may_start { max_concurrent(round.service).saturating_sub(taken) } else { 0 };
    let mut waiting = 0;
    for (tasks, mut plan) in plans {
        waiting += usize::from(plan.keep.is_some_and(|keep| keep.node.is_none()));
        if let Next::Create { .. } = plan.next {
            let counted = is_taken(tasks);
            if may_start && (counted || free > 0) {
                free -= usize::from(!counted);
                waiting += 1;
            } else {
                plan.next = Next::Nothing;
            }
        }
        let wish = wish(round, plan.slot);
        round.act(tasks, plan, wish);
    }
    create_missing(round, run, needed, free.min(WAITING_MAX.saturating_sub(waiting)));
}

/// Whether `task` may still be working although its run has ended. The run may already have been removed from the
/// state.
fn ends_for_next(view: &View, task: &Task) -> bool {
    // Check this first, because most tasks of a job have ended.
    still_there(view, task) && has_no_run(view, task)
}

fn has_no_run(view: &View, task: &Task) -> bool {
    let number = task.slot.run();
    let run = number.and_then(|number| view.runs.get(&(task.service, number)));
    !run.is_some_and(|run| run.is_active() && run.index_of(task.slot).is_some())
}

/// The remaining tasks of ended runs. These tasks must end before the next run of `service` starts its own tasks.
fn held_up_by<'a>(view: &'a View, service: &Service) -> Vec<&'a Task> {
    if !service.spec.mode.is_job() || may_overlap(service) {
        return Vec::new();
    }
    let tasks = view.tasks_of(service.id).map(AsRef::as_ref);
    tasks.filter(|task| ends_for_next(view, task)).collect()
}

/// Whether tasks of different runs may run at the same time.
fn may_overlap(service: &Service) -> bool {
    service.spec.schedule.as_ref().is_some_and(|schedule| schedule.overlap == Overlap::Allow)
}

/// Maximum number of concurrent tasks of one run.
fn max_concurrent(service: &Service) -> usize {
    match service.spec.mode {
        ServiceMode::ReplicatedJob { max_concurrent, .. } if max_concurrent > 0 => {
            usize::try_from(max_concurrent).unwrap_or(usize::MAX)
        }
        ServiceMode::ReplicatedJob { .. }
        | ServiceMode::GlobalJob {}
        | ServiceMode::Replicated { .. }
        | ServiceMode::Global {} => usize::MAX,
    }
}

fn is_taken(tasks: &[&Task]) -> bool {
    tasks.iter().any(|task| task.takes_slot())
}

fn wish(round: &Round<'_, '_>, slot: Slot) -> Wish {
    match slot {
        Slot::JobNode { node, .. } => Wish::on(node),
        Slot::Job { .. } | Slot::Replica(_) | Slot::Node(_) => {
            Wish::at_home(round.facts.view, round.service, slot)
        }
    }
}

/// Requests tasks in the lowest slots that have not had a task yet.
fn create_missing(round: &mut Round<'_, '_>, run: &Run, known: &BTreeSet<Slot>, most: usize) {
    let facts = round.facts;
    let open = run.open_slots().map(|(_, slot)| slot);
    let open = open.filter(|slot| !known.contains(slot) && !is_gone(facts, *slot));
    for slot in open.take(most) {
        if round.needs.new.len() >= CHANGES_MAX {
            round.draft.leave(round.service.id);
            break;
        }
        let need = PlacementRequest {
            service: round.service,
            slot,
            wish: wish(round, slot),
            old: None,
            replaced: Vec::new(),
            voluntary: false,
            trial: Trial::None,
        };
        round.needs.new.push((Seed::default(), need));
    }
}
