//! Forecasts the effect of a change: makes the leader's decisions on a copy of the state, with simulated agents
//! that follow their assignments.
//!
//! This module has no rules of its own: it runs `reconcile`, advances the time to the next wake-up, and records
//! what happens. Programs are assumed to start at once and to keep running, so failures are not predicted. The
//! only programs that exit are the tasks of a job run that the change starts: these tasks succeed immediately.
//! Active tasks of other runs keep running, and schedules never fire.

mod mirrors;
mod steps;
mod trace;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_model::command::{Op, REPORTS_MAX, StatusReport};
use swarm_model::event::{Event, Subject};
use swarm_model::forecast::Forecast;
use swarm_model::id::{IdSource, NodeId, ServiceId, TaskId};
use swarm_model::meta::Term;
use swarm_model::outcome::{Outcome, Rejection};
use swarm_model::plan::Plan;
use swarm_model::task::{Task, TaskStatus};
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::reconcile::reconcile;
use crate::round_context::Host;
use crate::scope::Scope;
use trace::Trace;

/// Maximum number of rounds in one forecast. Each round calls `reconcile` at most once.
pub const ROUNDS_MAX: u32 = 20_000;
/// Maximum number of steps that a forecast lists.
pub const STEPS_MAX: usize = 5_000;

/// A copy of the state that can be changed without consequences.
pub trait World {
    /// The current view of the copy.
    fn view(&self) -> &View;

    /// Applies a change, at the next revision and in term zero.
    fn apply(&mut self, now: Timestamp, op: Op) -> (Outcome, Vec<Event>);

    /// Whether the forecast has taken too long. If so, the forecast ends with the results so far.
    fn enough(&self) -> bool {
        false
    }
}

/// Forecasts the effect of applying `ops` at `now`, one after the other, if nothing else happens. The same
/// arguments give the same forecast.
///
/// # Errors
/// The error of the first op that is refused.
pub fn forecast(
    world: &mut impl World,
    ops: Vec<Op>,
    now: Timestamp,
    ids: &mut dyn IdSource,
) -> Result<Forecast, Rejection> {
    let before = world.view().clone();
    let mut run = Run {
        trace: Trace::new(before, now),
        world,
        now,
        scope: Scope::everything(),
        later: BTreeSet::new(),
        restless: BTreeSet::new(),
    };
    for op in ops {
        run.trace.note_subject(&op);
        run.apply(op)?;
    }
    run.trace.asked = run.world.view().clone();
    let tasks = run.trace.asked.tasks.values();
    run.restless = tasks.filter(|task| behave(task, false).is_some()).map(|task| task.id).collect();
    let finished = run.until_rest(ids);
    Ok(steps::tell(&run.trace, run.world.view(), run.now, finished))
}

/// A forecast in progress.
struct Run<'w, W> {
    world: &'w mut W,
    trace: Trace,
    now: Timestamp,
    /// The scope of the next round.
    scope: Scope,
    /// The future times at which services have to be reconciled again.
    later: BTreeSet<(Timestamp, ServiceId)>,
    /// Tasks for which the agents may have something to do.
    restless: BTreeSet<TaskId>,
}

impl<W: World> Run<'_, W> {
    fn apply(&mut self, op: Op) -> Outcome {
        let (outcome, events) = self.world.apply(self.now, op);
        for event in &events {
            self.scope.extend(event);
            if let Subject::Task { task, .. } = event.subject {
                self.restless.insert(task);
                self.trace.note(task, self.world.view().tasks.get(&task), self.now);
            }
        }
        outcome
    }

    /// Alternates between rounds of the leader and reports of the agents until nothing changes any more. Returns
    /// false if the limit on rounds or time was reached first.
    fn until_rest(&mut self, ids: &mut dyn IdSource) -> bool {
        for _ in 0..ROUNDS_MAX {
            if self.world.enough() {
                return false;
            }
            self.trace.rounds += 1;
            if let Some(op) = mirrors::next(self.world.view(), &self.trace.nodes, self.now, ids)
                && self.apply(op).is_ok()
            {
                continue;
            }
            let planned = self.round(ids);
            if self.agents() || planned || !self.scope.is_empty() {
                continue;
            }
            let Some((at, _)) = self.later.first() else { return true };
            self.now = (*at).max(self.now.after(Duration::from_millis(1)));
            while let Some(due) = self.later.first().copied().filter(|(at, _)| *at <= self.now) {
                self.later.remove(&due);
                self.scope.services.insert(due.1);
            }
        }
        false
    }

    /// Runs one round of the leader; returns whether it changed anything.
    fn round(&mut self, ids: &mut dyn IdSource) -> bool {
        if self.scope.is_empty() {
            return false;
        }
        let scope = Scope { still: true, ..std::mem::take(&mut self.scope) };
        let view = self.world.view();
        let base = view.revision;
        let Plan { changes, later, left } = reconcile(view, &scope, self.now, ids);
        let later = later.into_iter().filter(|(_, at)| *at > self.now);
        self.later.extend(later.map(|(service, at)| (at, service)));
        if changes.is_empty() {
            return false;
        }
        self.scope.services.extend(left);
        // A plan is accepted only in the term in which it was made.
        let _done = self.apply(Op::ApplyPlan { term: Term::default(), base, changes });
        true
    }

    /// Each agent on a reachable node reports the next state of each of its tasks. Returns false if there was
    /// nothing to report.
    fn agents(&mut self) -> bool {
        let mut reports: BTreeMap<NodeId, Vec<StatusReport>> = BTreeMap::new();
        let view = self.world.view();
        for id in std::mem::take(&mut self.restless) {
            let Some(task) = view.tasks.get(&id) else { continue };
            let node = task.node.and_then(|node| view.nodes.get(&node));
            let Some(Host::Alive(node)) = node.map(|node| Host::member(node)) else { continue };
            let ends = self.trace.begins_run(task);
            let Some(state) = behave(task, ends) else { continue };
            let status = TaskStatus::new(state, self.now, "as it would be");
            reports.entry(node.id).or_default().push(StatusReport { task: id, status });
        }
        let worked = !reports.is_empty();
        for (node, reports) in reports {
            for some in reports.chunks(REPORTS_MAX) {
                // Reports about known tasks are never refused.
                let _done = self.apply(Op::ReportStatus { node, reports: some.to_vec() });
            }
        }
        worked
    }
}

/// The next state that an agent reports for `task`. If `ends` is true, the program exits as soon as it has
/// started.
fn behave(task: &Task, ends: bool) -> Option<ObservedState> {
    let state = task.status.state;
    let next = match task.desired {
        DesiredState::Ready => ObservedState::Ready,
        DesiredState::Running if ends && state == ObservedState::Running => ObservedState::Complete,
        DesiredState::Running => ObservedState::Running,
        DesiredState::Shutdown | DesiredState::Remove => ObservedState::Shutdown,
    };
    (!state.is_terminal() && state < next).then_some(next)
}
