//! Runs of jobs: start, progress, end.
//!
//! A success is counted in the same log entry that records the end of its task. This ensures that each successful
//! slot counts once, even if the leader changes. The leader decides which tasks a run needs.

use std::cmp::Reverse;
use std::sync::Arc;

use swarm_model::event::{Action, Subject};
use swarm_model::id::{NodeId, ServiceId};
use swarm_model::job::{RUN_REASON_MAX, Run, RunPhase};
use swarm_model::meta::Revision;
use swarm_model::outcome::{Done, Outcome, Rejection};
use swarm_model::ranges::Ranges;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::task::Task;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::units::Timestamp;

use super::Change;
use super::standalone::always_restarts;
use crate::mistake::{Mistake, planted};

impl Change<'_> {
    /// Starts a run at a user's request.
    pub(super) fn ask_for_run(&mut self, id: ServiceId) -> Outcome {
        let mut service = self.job_at(id)?;
        if let Some(run) = self.in_the_way(&service) {
            let service = service.spec.name.to_string();
            return Err(Rejection::RunActive { service, run });
        }
        service.meta.touch(self.at, self.now);
        let done = Done::Service(id, service.meta.version);
        self.view.put_service(service.clone());
        self.start_run(&service, None);
        Ok(done)
    }

    /// Stops one run, or all active runs, at a user's request.
    pub(super) fn stop_runs(&mut self, id: ServiceId, number: Option<u64>) -> Outcome {
        let service = self.job_at(id)?;
        let stopped = self.end_runs(&service, number, &RunPhase::Stopped);
        if stopped == 0 {
            let service = service.spec.name.to_string();
            return Err(Rejection::NoRun { service, given: number });
        }
        Ok(Done::Service(id, service.meta.version))
    }

    fn job_at(&self, id: ServiceId) -> Result<Service, Rejection> {
        let service = self.service_at(id, None)?;
        if service.spec.mode.is_job() {
            return Ok(service);
        }
        Err(Rejection::NotAJob { service: service.spec.name.to_string() })
    }

    /// Ends the active runs of `service`, or only the run with `number`. Returns the number of runs that were
    /// ended.
    pub(super) fn end_runs(
        &mut self,
        service: &Service,
        number: Option<u64>,
        phase: &RunPhase,
    ) -> usize {
        let runs = self.view.runs_of(service.id).filter(|run| run.is_active());
        let runs = runs.filter(|run| number.is_none_or(|number| number == run.number));
        let runs: Vec<Run> = runs.map(|run| Run::clone(run)).collect();
        let count = runs.len();
        runs.into_iter().for_each(|run| self.finish(run, phase.clone()));
        count
    }

    /// See [`swarm_model::amendment::Amend::SettleRun`].
    pub(super) fn settle_run(&mut self, id: ServiceId) {
        if let Some(run) = self.view.newest_run(id).filter(|it| it.began == self.at) {
            self.finish(Run::clone(run), RunPhase::Complete);
        }
    }

    /// For a new version of a job: ends the active runs of the previous version and starts a new run.
    pub(super) fn run_anew(&mut self, service: &Service) {
        self.end_runs(service, None, &RunPhase::Replaced);
        self.start_run(service, None);
    }

    /// Starts a run of the job `service`. `due` is the scheduled time, if the job's schedule starts the run.
    pub(super) fn start_run(&mut self, service: &Service, due: Option<Timestamp>) {
        let run = self.new_run(service, due);
        if run.completions == 0 {
            let reason = "no node fitted when it began: see `swarm service explain`".to_owned();
            self.finish(run, RunPhase::Failed { reason });
        } else {
            self.emit_run(&run);
            self.view.runs.insert((run.service, run.number), Arc::new(run));
            // The previous run is no longer the newest run, so it may be dropped now.
            self.forget_runs(service);
        }
    }

    /// The next run of `service`.
    pub(super) fn new_run(&self, service: &Service, due: Option<Timestamp>) -> Run {
        let id = service.id;
        let number = self.view.newest_run(id).map_or(1, |run| run.number + 1);
        let (completions, nodes) = match service.spec.mode {
            ServiceMode::ReplicatedJob { completions, .. } => (completions, Vec::new()),
            ServiceMode::Replicated { .. } | ServiceMode::Global {} | ServiceMode::GlobalJob {} => {
                let nodes = self.nodes_for(service);
                (u32::try_from(nodes.len()).unwrap_or(u32::MAX), nodes)
            }
        };
        Run {
            service: id,
            number,
            began: self.at,
            template_version: service.template_version,
            completions,
            nodes,
            succeeded: Ranges::default(),
            failures: 0,
            failed: Ranges::default(),
            slot_failures: Default::default(),
            is_dismissed: false,
            phase: RunPhase::Active,
            started_at: self.now,
            ended_at: None,
            ended: None,
            due,
        }
    }

    /// Drops the oldest ended runs of `service`, so that at most `keep_runs` of them remain. Skipped runs are
    /// counted separately. The newest run is always kept, because it determines the next run's number.
    pub(super) fn forget_runs(&mut self, service: &Service) {
        let id = service.id;
        if let Some(rules) = &service.spec.run_rules {
            self.limit_runs(id, rules);
        }
        let most = usize::try_from(service.spec.job.keep_runs).unwrap_or(usize::MAX);
        let newest = self.view.newest_run(id).map(|run| run.number);
        let is_skipped = |run: &Run| matches!(run.phase, RunPhase::Skipped { .. });
        for skipped in [false, true] {
            let runs = self.view.runs_of(id);
            let ended = runs.filter(|run| !run.is_active() && is_skipped(run) == skipped);
            let mut ended: Vec<_> =
                ended.map(|run| (Reverse(run.ended), Reverse(run.number))).collect();
            ended.sort_unstable();
            let forgotten = ended.into_iter().skip(most).map(|(_, Reverse(number))| number);
            forgotten.filter(|number| Some(*number) != newest).for_each(|number| {
                self.view.runs.remove(&(id, number));
            });
        }
    }

    /// The nodes on which a run of a global job must succeed. These are the nodes that are suitable now, including
    /// nodes whose resources are currently taken by other tasks.
    fn nodes_for(&self, service: &Service) -> Vec<NodeId> {
        let template = &service.template;
        let fits = |node: &&Arc<swarm_model::node::Node>| {
            let reserved = &template.resources.reservations;
            let constraints = &template.placement.constraints;
            node.takes_tasks()
                && self.view.namespaces.fence_of(service).check(node).is_ok()
                && node.description.resources.covers(reserved)
                && constraints.iter().all(|rule| match service.spec.job.empty_values {
                    true => rule.allows(node),
                    false => rule.allows_literally(rule.attribute.of(node).as_deref()),
                })
        };
        self.view.nodes.values().filter(fits).map(|node| node.id).collect()
    }

    /// See [`swarm_model::plan::Change::NarrowRun`]. The remaining slots get new numbers.
    pub(super) fn narrow_run(&mut self, id: ServiceId, run: u64, without: &[NodeId]) -> Option<()> {
        let old = self.view.runs.get(&(id, run)).filter(|run| run.is_active())?;
        let (succeeded, failed, slot_failures) = Default::default();
        let mut run = Run {
            nodes: Vec::new(),
            completions: 0,
            succeeded,
            failed,
            slot_failures,
            ..Run::clone(old)
        };
        for (index, node) in (1..).zip(&old.nodes) {
            if without.contains(node) && !old.succeeded.contains(index) {
                continue;
            }
            run.nodes.push(*node);
            run.completions += 1;
            for (was, is) in [(&old.succeeded, &mut run.succeeded), (&old.failed, &mut run.failed)]
            {
                if was.contains(index) {
                    is.insert(run.completions);
                }
            }
            if let Some(failures) = old.slot_failures.get(&index) {
                run.slot_failures.insert(run.completions, *failures);
            }
        }
        if run.nodes.is_empty() {
            return None;
        }
        if run.succeeded.count() == run.completions {
            self.finish(run, RunPhase::Complete);
        } else {
            self.emit_run(&run);
            self.view.runs.insert((id, run.number), Arc::new(run));
        }
        Some(())
    }

    /// Ends a run, following a decision that the leader made at revision `base`. Returns `None` if the run has
    /// already ended, or has made less progress than the decision assumed. Also returns `None` if the job has
    /// changed, because the job's deadline or number of attempts may now differ.
    pub(super) fn end_run(
        &mut self,
        base: Revision,
        id: ServiceId,
        run: u64,
        phase: &RunPhase,
    ) -> Option<()> {
        let run = self.view.runs.get(&(id, run)).filter(|run| run.is_active())?;
        let service = self.view.services.get(&id)?;
        if self.is_later(service.meta, base) || phase.reason().len() > RUN_REASON_MAX {
            return None;
        }
        match phase {
            RunPhase::Active | RunPhase::Skipped { .. } => return None,
            RunPhase::Complete if service.spec.run_rules.is_some() => {}
            RunPhase::Complete => {
                // A run does not need to succeed on nodes that were removed.
                let gone = |index: u32| {
                    let at = usize::try_from(index).ok().and_then(|it| it.checked_sub(1));
                    let node = at.and_then(|at| run.nodes.get(at));
                    node.is_some_and(|node| !self.view.nodes.contains_key(node))
                };
                if !run.succeeded.missing(run.completions).all(gone) {
                    return None;
                }
            }
            RunPhase::Failed { .. } | RunPhase::Replaced | RunPhase::Stopped => {}
        }
        let run = Run::clone(run);
        self.finish(run, phase.clone());
        Some(())
    }

    /// Counts the result of a task towards its run. Called when the end of the task is recorded.
    pub(super) fn count_end(&mut self, task: &Task) {
        let Some(number) = task.slot.run() else { return };
        let Some(found) = self.view.runs.get(&(task.service, number)) else { return };
        let index = found.index_of(task.slot);
        let Some(index) = index.filter(|_| found.is_active()) else { return };
        let mut run = Run::clone(found);
        let service = self.view.services.get(&task.service);
        if task.status.state != ObservedState::Complete
            && let Some(rules) = service.and_then(|it| it.spec.run_rules.clone())
        {
            return self.count_failure(&rules, run, index, task);
        }
        match task.status.state {
            ObservedState::Complete if service.is_some_and(|it| always_restarts(it)) => return,
            ObservedState::Complete => {
                let is_new = run.succeeded.insert(index);
                run.slot_failures.remove(&index);
                plant_count_twice(&mut run, is_new);
            }
            ObservedState::Failed | ObservedState::Rejected
                if task.desired <= DesiredState::Running =>
            {
                run.failures = run.failures.saturating_add(1);
            }
            ObservedState::New
            | ObservedState::Pending
            | ObservedState::Assigned
            | ObservedState::Accepted
            | ObservedState::Preparing
            | ObservedState::Ready
            | ObservedState::Starting
            | ObservedState::Running
            | ObservedState::Shutdown
            | ObservedState::Failed
            | ObservedState::Rejected
            | ObservedState::Orphaned => return,
        }
        if run.succeeded.count() == run.completions {
            self.finish(run, RunPhase::Complete);
        } else {
            self.view.runs.insert((run.service, number), Arc::new(run));
        }
    }

    /// Stores `run` as ended.
    pub(super) fn finish(&mut self, mut run: Run, phase: RunPhase) {
        run.phase = phase;
        (run.ended_at, run.ended) = (Some(self.now), Some(self.at));
        let (id, version) = (run.service, run.template_version);
        let service = self.view.services.get(&id).cloned();
        // Tasks keep the template that they were created with. If the job's template has changed since the run
        // started, the run does not prove that the new template works.
        let proves = service.as_ref().is_some_and(|service| service.template_version == version);
        if run.phase == RunPhase::Complete && proves && self.view.histories.contains_key(&id) {
            self.edit_history(id, |it| it.note_proven(version));
        }
        self.emit_run(&run);
        self.view.runs.insert((id, run.number), Arc::new(run));
        service.into_iter().for_each(|service| self.forget_runs(&service));
    }

    fn emit_run(&mut self, run: &Run) {
        let service = self.view.services.get(&run.service);
        let name = service.map_or_else(String::new, |service| service.spec.name.to_string());
        let more = [
            ("run", run.number.to_string()),
            ("phase", run.phase.word().to_owned()),
            ("succeeded", format!("{}/{}", run.succeeded.count(), run.completions)),
            ("reason", run.phase.reason().to_owned()),
            ("due", run.due.map(|due| due.to_string()).unwrap_or_default()),
        ];
        self.emit(Subject::Service(run.service), Action::Update, &name, &more);
    }
}

/// Does nothing unless a test has turned on the deliberate bug `CountTwice`. With that bug, a slot's repeated
/// success is counted as the success of another slot.
fn plant_count_twice(run: &mut Run, is_new: bool) {
    if !planted(Mistake::CountTwice) {
        return;
    }
    let other = run.succeeded.missing(run.completions).next().filter(|_| !is_new);
    if let Some(other) = other {
        run.succeeded.insert(other);
    }
}
