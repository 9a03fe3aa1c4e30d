//! One service's part of a round, which is one call of `reconcile`. This file has the input for the decisions
//! about the service, and the code that adds those decisions to the plan.

use std::collections::BTreeSet;

use swarm_model::anchor::keeps_state;
use swarm_model::id::TaskId;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use super::handover::{self, Handover};
use super::placement_request::{PlacementRequest, PlacementRequests, Trial};
use super::slot::{self, Next, SlotPlan};
use super::update_monitor::unproven_until;
use crate::anchoring::last_run;
use crate::draft::Draft;
use crate::enforcer::Stance;
use crate::enforcer::is_staged;
use crate::lifecycle;
use crate::reaper;
use crate::restart;
use crate::round_context::{Host, RoundContext, ended_by_itself};
use crate::scheduler::Wish;

/// The state of the round for one service. It has the input for the decisions, and the `Draft` and
/// `PlacementRequests` that record the decisions.
pub(super) struct Round<'a, 'b> {
    pub(super) facts: RoundContext<'a>,
    pub(super) service: &'a Service,
    /// The newest rejected task for each node and template version. These tasks are the record of which node has
    /// rejected which version.
    pub(super) rejections: BTreeSet<TaskId>,
    pub(super) needs: &'b mut PlacementRequests<'a>,
    pub(super) draft: &'b mut Draft,
}

impl<'a> Round<'a, '_> {
    /// Requests another round for the service at `at`, even if no event occurs before then.
    pub(super) fn wake(&mut self, at: Timestamp) {
        self.draft.wake(self.service.id, at);
    }

    /// Stops and removes all tasks of a slot that is no longer wanted.
    pub(super) fn remove_tasks(&mut self, tasks: &[&Task]) {
        for task in tasks {
            lifecycle::remove_task(self.facts, task, self.draft);
        }
    }

    /// Carries out the decision for one slot.
    pub(super) fn act(&mut self, tasks: &[&'a Task], plan: SlotPlan<'a>, wish: Wish) {
        for task in &plan.stop {
            // A staged task has never started. If it stayed, its slot would have to wait for the silent node.
            if is_staged(task) && matches!(self.facts.host(task.node), Host::Down(_)) {
                self.draft.remove(task);
            }
            lifecycle::give_up_lost(self.facts, task, self.draft);
            self.draft.stop(task);
        }
        for task in &plan.overdue {
            self.draft.give_way_within(self.facts, self.service, task, &[]);
        }
        for task in tasks {
            self.settle(task, plan.keep.is_some());
        }
        let limit = history_limit(self.facts.view);
        let runs = plan.keep.is_some_and(slot::runs);
        // The last task that ran shows which version wrote the slot's state, and that dependencies were met.
        let (view, service) = (self.facts.view, self.service);
        let is_evidence = |task: &Task| {
            (!service.spec.depends_on.is_empty() || keeps_state(view, service, plan.slot))
                && last_run(view, service, plan.slot).is_some_and(|last| last.id == task.id)
        };
        let needed =
            |task: &Task| !runs && (self.rejections.contains(&task.id) || is_evidence(task));
        reaper::trim_history(tasks, plan.keep.is_some(), limit, &needed, self.draft);
        let mut need = PlacementRequest {
            service: plan.service,
            slot: plan.slot,
            wish,
            old: plan.old,
            replaced: Vec::new(),
            voluntary: false,
            trial: plan.trial,
        };
        need.wish.only_untried = plan.trial != Trial::Retry
            && plan.old.is_some_and(|old| old.has_untried_place(view, plan.service));
        if let Some(keep) = plan.keep {
            if plan.old.is_some() {
                let proven = unproven_until(self.facts, self.service, keep);
                proven.into_iter().for_each(|at| self.wake(at));
            }
            let waits = restart::delayed_until(keep, self.facts.now).is_some();
            if keep.node.is_none() {
                self.needs.waiting.push((keep, need));
            } else if keep.desired == DesiredState::Ready && !waits {
                self.hand_over(&plan, tasks, keep);
            }
            return;
        }
        match plan.next {
            Next::Create { seed, voluntary } => {
                let moves_to = plan.old.and_then(|old| old.moves_to());
                need.wish.only = moves_to.or(need.wish.only);
                need.voluntary = voluntary;
                need.replaced.extend(tasks.iter().copied().filter(|task| ended_by_itself(task)));
                self.needs.new.push((seed, need));
            }
            Next::Nothing | Next::Wait | Next::Finished { .. } => {}
        }
    }

    /// Starts `keep`, or stops the task that has to end first.
    fn hand_over(&mut self, plan: &SlotPlan<'a>, tasks: &[&'a Task], keep: &Task) {
        match handover::next(self.facts, plan, tasks, keep) {
            Handover::Wait => {}
            // Constraints take precedence over the minimum of running tasks.
            Handover::Stop(old) if plan.old.is_some_and(|it| it.stance == Stance::Forbidden) => {
                self.draft.stop(old)
            }
            Handover::Stop(old) => {
                self.draft.give_way_within(self.facts, self.service, old, &[]);
            }
            Handover::Start => self.draft.desire(keep, DesiredState::Running),
        }
    }

    /// Cleans up after a task that is no longer active, in a slot that is still wanted. Does nothing for an active
    /// task.
    fn settle(&mut self, task: &Task, has_successor: bool) {
        if task.is_active() {
            return;
        }
        if task.desired == DesiredState::Remove {
            reaper::forget(self.facts, task, self.draft);
        } else if has_successor && ended_by_itself(task) {
            self.draft.stop(task);
        }
        lifecycle::give_up_lost(self.facts, task, self.draft);
    }
}

/// How many ended tasks of a slot are kept.
pub(super) fn history_limit(view: &View) -> u32 {
    let limit = view.cluster.as_ref().map(|cluster| cluster.spec.task_history_limit);
    limit.unwrap_or_else(|| swarm_model::cluster::ClusterSpec::default().task_history_limit)
}

/// Groups `tasks` by slot. `tasks` must be sorted by slot.
pub(super) fn by_slot<'t, 'a>(
    tasks: &'t [&'a Task],
) -> impl Iterator<Item = (Slot, &'t [&'a Task])> {
    tasks
        .chunk_by(|left, right| left.slot == right.slot)
        .filter_map(|slot| slot.first().map(|task| (task.slot, slot)))
}
