//! The plan under construction. A plan has a size limit, and at most one change per object. A second change to the
//! same object would be refused, because the first change gives the object a new version.
//!
//! This module checks no other rules.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::id::{NodeId, ServiceId, TaskId};
use swarm_model::job::RunPhase;
use swarm_model::plan::{Change, NewTask, Plan};
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::units::Timestamp;
use swarm_model::update::UpdateStep;

use crate::budget;
use crate::round_context::RoundContext;
use crate::scheduler::Fate;

/// Maximum number of changes in one plan. Further changes are left to the next round, which is the next call of
/// `reconcile`.
pub const CHANGES_MAX: usize = 1000;

/// A plan under construction.
#[derive(Debug, Default)]
pub(crate) struct Draft {
    changes: Vec<Change>,
    touched: BTreeSet<TaskId>,
    /// Tasks that this plan stops.
    ending: BTreeSet<TaskId>,
    /// Tasks that this plan stops to make room for others.
    preempted: BTreeSet<TaskId>,
    /// Tasks that this plan marks as orphaned.
    orphaned: BTreeSet<TaskId>,
    /// Tasks that this plan removes.
    removed: BTreeSet<TaskId>,
    later: BTreeMap<ServiceId, Timestamp>,
    left: BTreeSet<ServiceId>,
}

impl Draft {
    /// Whether the plan has reached its limit.
    pub(crate) fn is_full(&self) -> bool {
        self.changes.len() >= CHANGES_MAX
    }

    /// How many more changes fit.
    pub(crate) fn changes_left(&self) -> usize {
        CHANGES_MAX.saturating_sub(self.changes.len())
    }

    /// Postpones `service` to the next round, which follows at once.
    pub(crate) fn leave(&mut self, service: ServiceId) {
        self.left.insert(service);
    }

    /// Requests a round for `service` at `at`, even if no event occurs before then.
    pub(crate) fn wake(&mut self, service: ServiceId, at: Timestamp) {
        let first = self.later.entry(service).or_insert(at);
        *first = at.min(*first);
    }

    /// Sets the desired state of `task`, unless the task already has that desired state or a later one.
    pub(crate) fn desire(&mut self, task: &Task, desired: DesiredState) {
        if task.desired < desired {
            let change = Change::SetDesired { task: task.id, version: task.meta.version, desired };
            if self.change_task(task, change) && desired >= DesiredState::Shutdown {
                self.ending.insert(task.id);
            }
        }
    }

    /// Treats `task` as ended, because this plan will stop it.
    pub(crate) fn expect_end(&mut self, task: &Task) {
        self.ending.insert(task.id);
    }

    /// Undoes [`Self::expect_end`], unless this plan has changed `task` since.
    pub(crate) fn expect_no_end(&mut self, task: &Task) {
        if !self.has_touched(task) {
            self.ending.remove(&task.id);
        }
    }

    /// Stops `task`. A task that never had a node is removed instead, so that it does not appear in the history.
    pub(crate) fn stop(&mut self, task: &Task) {
        match task.node {
            Some(_) => self.desire(task, DesiredState::Shutdown),
            None => self.remove(task),
        }
    }

    /// Assigns `task` to a node, on which it may count on the room of the task that it `replaces`.
    pub(crate) fn assign(&mut self, task: &Task, node: NodeId, replaces: Option<TaskId>) {
        let change = Change::Assign { task: task.id, version: task.meta.version, node, replaces };
        let _once = self.change_task(task, change);
    }

    /// Records why `task` waits.
    pub(crate) fn explain(&mut self, task: &Task, reason: &str) {
        let (task_id, version) = (task.id, task.meta.version);
        let reason = reason.to_owned();
        let _once = self.change_task(task, Change::Explain { task: task_id, version, reason });
    }

    /// Stops `task` gracefully, to make room for the task `by`.
    pub(crate) fn preempt(&mut self, task: &Task, by: TaskId) {
        let (task_id, version) = (task.id, task.meta.version);
        if self.change_task(task, Change::Preempt { task: task_id, version, by }) {
            self.ending.insert(task_id);
            self.preempted.insert(task_id);
        }
    }

    /// Whether this plan stops `task` to make room for another task.
    pub(crate) fn preempts(&self, task: TaskId) -> bool {
        self.preempted.contains(&task)
    }

    /// Stops `task`, gracefully, to make room for its replacement.
    pub(crate) fn give_way(&mut self, task: &Task) {
        let change = Change::Yield { task: task.id, version: task.meta.version };
        if task.is_active() && self.change_task(task, change) {
            self.ending.insert(task.id);
        }
    }

    /// Takes the update of `service` one step further.
    pub(crate) fn step_update(&mut self, service: &Service, step: UpdateStep) {
        if self.is_full() {
            self.leave(service.id);
        } else {
            let (service, version) = (service.id, service.meta.version);
            self.changes.push(Change::Update { service, version, step });
        }
    }

    /// Starts or skips the scheduled runs of `service` that are due.
    pub(crate) fn fire(
        &mut self,
        service: &Service,
        cursor_was: Timestamp,
        cursor: Timestamp,
        due: Vec<Timestamp>,
    ) {
        if self.is_full() {
            self.leave(service.id);
        } else {
            self.changes.push(Change::Fire { service: service.id, cursor_was, cursor, due });
        }
    }

    /// Ends a run of `service`.
    pub(crate) fn end_run(&mut self, service: &Service, run: u64, phase: RunPhase) {
        if self.is_full() {
            self.leave(service.id);
        } else {
            self.changes.push(Change::EndRun { service: service.id, run, phase });
        }
    }

    /// Takes nodes out of a run of `service`.
    pub(crate) fn narrow_run(&mut self, service: &Service, run: u64, without: Vec<NodeId>) {
        if self.is_full() {
            self.leave(service.id);
        } else {
            self.changes.push(Change::NarrowRun { service: service.id, run, without });
        }
    }

    /// Marks `task` as orphaned.
    pub(crate) fn orphan(&mut self, task: &Task, reason: &str) {
        let (task_id, version) = (task.id, task.meta.version);
        let reason = reason.to_owned();
        if self.change_task(task, Change::Orphan { task: task_id, version, reason }) {
            self.orphaned.insert(task_id);
        }
    }

    /// Whether `task` has ended, or counts as ended because of this plan.
    pub(crate) fn has_ended(&self, task: &Task) -> bool {
        task.status.state.is_terminal() || self.orphaned.contains(&task.id)
    }

    /// Removes `task`.
    pub(crate) fn remove(&mut self, task: &Task) {
        if task.is_pinned() {
            return self.desire(task, DesiredState::Remove);
        }
        let change = Change::RemoveTask { task: task.id, version: task.meta.version };
        if self.change_task(task, change) {
            self.removed.insert(task.id);
        }
    }

    /// Whether this plan removes `task`.
    pub(crate) fn removes(&self, task: TaskId) -> bool {
        self.removed.contains(&task)
    }

    /// Creates a task.
    pub(crate) fn create(&mut self, task: NewTask) {
        if self.is_full() {
            self.leave(task.service);
        } else {
            self.changes.push(Change::CreateTask(Box::new(task)));
        }
    }

    /// Deletes a service without tasks.
    pub(crate) fn delete_service(&mut self, service: &Service) {
        if self.is_full() {
            self.leave(service.id);
        } else {
            let (service, version) = (service.id, service.meta.version);
            self.changes.push(Change::DeleteService { service, version });
        }
    }

    /// Stops `task` gracefully, if the budget of `service` allows it. The budget is the number of tasks that may
    /// stop without violating `--min-available`. The tasks in `others` count as stopped too. Returns whether the
    /// budget allowed the stop.
    pub(crate) fn give_way_within(
        &mut self,
        facts: RoundContext<'_>,
        service: &Service,
        task: &Task,
        others: &[&Task],
    ) -> bool {
        let allowed = self.may_stop(facts, service, task, others);
        if allowed {
            self.end_in_turn(service, task);
        }
        allowed
    }

    /// Whether the budget of `service` allows stopping `task`, if the tasks in `others` stop too.
    pub(crate) fn may_stop(
        &self,
        facts: RoundContext<'_>,
        service: &Service,
        task: &Task,
        others: &[&Task],
    ) -> bool {
        let among = |task: &Task| others.iter().any(|other| other.id == task.id);
        budget::allows(facts, service, task, &|task| self.ending.contains(&task.id) || among(task))
    }

    /// Stops as many of `tasks` as the budget of `service` allows. Each task must be the only task in its slot.
    /// The budget is computed once.
    pub(crate) fn give_way_within_budget(
        &mut self,
        facts: RoundContext<'_>,
        service: &Service,
        tasks: &[&Task],
    ) {
        if tasks.is_empty() {
            return;
        }
        let budget = budget::of(facts, service, &|task| self.ending.contains(&task.id));
        let most = budget.map_or(usize::MAX, |it| it.available.saturating_sub(it.least));
        tasks.iter().take(most).for_each(|task| self.end_in_turn(service, task));
    }

    /// Stops `task`; the caller has checked the budget of `service`.
    fn end_in_turn(&mut self, service: &Service, task: &Task) {
        // Two plans that are based on the same view must not each use the whole budget. `give_way` prevents that:
        // the state machine refuses such a stop if the service or any of its tasks has changed since the view.
        if service.spec.min_available.is_some() || service.is_rolling() {
            self.give_way(task);
        } else {
            self.stop(task);
        }
    }

    /// Whether this plan already changes `task`.
    pub(crate) fn has_touched(&self, task: &Task) -> bool {
        self.touched.contains(&task.id)
    }

    /// The effect of this plan on `task` so far.
    pub(crate) fn fate(&self, task: &Task) -> Fate {
        match (self.has_touched(task), self.ending.contains(&task.id)) {
            (_, true) => Fate::Ending,
            (true, false) => Fate::Settled,
            (false, false) => Fate::Open,
        }
    }

    /// Adds a change of `task`. Returns false if the plan is full, or already changes the task.
    fn change_task(&mut self, task: &Task, change: Change) -> bool {
        if self.has_touched(task) {
            return false;
        }
        if self.is_full() {
            self.leave(task.service);
            return false;
        }
        self.touched.insert(task.id);
        self.changes.push(change);
        true
    }

    /// The plan.
    pub(crate) fn into_plan(self) -> Plan {
        Plan { changes: self.changes, later: self.later, left: self.left }
    }
}
