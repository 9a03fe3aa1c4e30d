//! Counts failures and keeps the history of jobs that have [`RunRules`]. The leader compares the counts with the
//! limits.

use std::sync::Arc;

use swarm_model::id::ServiceId;
use swarm_model::job::{Run, RunPhase};
use swarm_model::pod::ContainerRole;
use swarm_model::run_rules::{Consequence, FATAL_FAILURE, RunRules};
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;

use super::Change;

impl Change<'_> {
    /// Counts `task`, which has ended in the slot `index` of `run` without success.
    pub(super) fn count_failure(
        &mut self,
        rules: &RunRules,
        mut run: Run,
        index: u32,
        task: &Task,
    ) {
        // A suspension and a lower parallelism remove tasks.
        if task.desired == DesiredState::Remove || run.succeeded.contains(index) {
            return;
        }
        let is_disrupted =
            task.desired == DesiredState::Shutdown && !task.has_timed_out(rules.task_deadline_ms);
        let own = task.status.containers.iter().filter(|it| it.role != ContainerRole::Ephemeral);
        let exits = own
            .filter_map(|it| Some((&*it.name, it.end()?.exit.map_or(128, |it| it.shell_code()))));
        let mut exits: Vec<(&str, i32)> = exits.collect();
        if exits.is_empty() {
            exits.extend(task.status.exit.map(|it| ("", it.shell_code())));
        }
        run.failures = run.failures.saturating_add(1);
        let slot_fails = match rules.consequence(&exits, is_disrupted) {
            Consequence::Ignore => return,
            Consequence::FailRun => {
                let reason = format!("{FATAL_FAILURE}: task {}: {}", task.slot, task.status.error);
                return self.finish(run, RunPhase::Failed { reason });
            }
            Consequence::FailSlot => true,
            Consequence::Count => rules.max_slot_failures.is_some_and(|most| {
                let count = run.slot_failures.entry(index).or_default();
                *count = count.saturating_add(1);
                *count > most
            }),
        };
        if slot_fails {
            run.failed.insert(index);
            run.slot_failures.remove(&index);
        }
        self.view.runs.insert((run.service, run.number), Arc::new(run));
    }

    /// Restarts the clock of the active run if `service`, which is about to be stored, ends its suspension.
    pub(super) fn note_resumption(&mut self, service: &Service) {
        let was_suspended =
            self.view.services.get(&service.id).is_some_and(|it| it.spec.job.suspend);
        let spec = &service.spec;
        if was_suspended
            && !spec.job.suspend
            && spec.run_rules.is_some()
            && spec.schedule.is_none()
            && let Some(run) = self.view.newest_run(service.id).filter(|it| it.is_active())
        {
            let run = Run { started_at: self.now, ..Run::clone(run) };
            self.view.runs.insert((run.service, run.number), Arc::new(run));
        }
    }

    /// Stops and removes a run. The leader then removes its tasks.
    pub(super) fn dismiss_run(&mut self, service: ServiceId, number: u64) {
        let Some(run) = self.view.runs.get(&(service, number)) else { return };
        let phase = if run.is_active() { RunPhase::Stopped } else { run.phase.clone() };
        self.finish(Run { is_dismissed: true, ..Run::clone(run) }, phase);
    }

    /// Removes the ended runs that are dismissed, or beyond the limit for their result.
    pub(super) fn limit_runs(&mut self, id: ServiceId, rules: &RunRules) {
        let (mut complete, mut failed) = (0, 0);
        let runs: Vec<Arc<Run>> = self.view.runs_of(id).rev().cloned().collect();
        let exceeds = |count: &mut u32, most: Option<u32>| {
            *count += 1;
            most.is_some_and(|it| *count > it)
        };
        for (age, run) in runs.iter().enumerate() {
            let goes = run.is_dismissed
                || match run.phase {
                    RunPhase::Active | RunPhase::Skipped { .. } => false,
                    RunPhase::Complete => exceeds(&mut complete, rules.keep_complete),
                    RunPhase::Failed { .. } | RunPhase::Stopped => {
                        exceeds(&mut failed, rules.keep_failed)
                    }
                    RunPhase::Replaced => rules.keep_failed.is_some(),
                };
            if goes && age > 0 {
                self.view.runs.remove(&(id, run.number));
            } else if goes {
                self.view.runs.insert(
                    (id, run.number),
                    Arc::new(Run { is_dismissed: true, ..Run::clone(run) }),
                );
            }
        }
    }
}
