//! The progress of a job's run.

use std::sync::Arc;

use swarm_model::job::{Run, RunPhase};
use swarm_model::restart::RestartCondition;
use swarm_model::service::Service;
use swarm_model::task_state::ObservedState;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use super::reasons::{downloads, reasons};
use super::report::{Ending, Expect, Phase, Progress, Seen};
use crate::orchestrator::job::waits_for;
use crate::schedule::next_run;
use crate::summary::TaskSummary;

/// Formats the numbers of succeeded, running and failed tasks in a run. `running` is `None` once the run has
/// ended.
pub fn tally(succeeded: u32, completions: u32, running: Option<u32>, failures: u32) -> String {
    let mut text = format!("{succeeded} of {completions} succeeded");
    if let Some(running) = running {
        text = format!("{text}, {running} running");
    }
    if failures > 0 {
        text = format!("{text}, {failures} failed");
    }
    text
}

/// The progress of the run that a user's change to the job started. `expect` identifies that change.
pub(super) fn progress(
    view: &View,
    service: &Service,
    tasks: &[TaskSummary],
    expect: Expect,
    seen: &mut Seen,
    now: Timestamp,
) -> Progress {
    let name = &service.spec.name;
    // The caller does not wait for runs that the schedule started.
    let wanted = |run: &&Arc<Run>| match expect.since {
        Some(version) => run.began.0 == version.0,
        None => run.due.is_none(),
    };
    let Some(run) = view.runs_of(service.id).rev().find(wanted) else {
        return without_run(service, seen, now);
    };
    let number = run.number;
    seen.run = Some(number);
    let in_run = |summary: &&TaskSummary| summary.task.slot.run() == Some(number);
    let tasks: Vec<TaskSummary> = tasks.iter().filter(in_run).cloned().collect();
    let runs = |summary: &&TaskSummary| summary.task.status.state == ObservedState::Running;
    let running = u32::try_from(tasks.iter().filter(runs).count()).unwrap_or(u32::MAX);
    let running = run.is_active().then_some(running);
    let done = tally(run.succeeded.count(), run.completions, running, run.failures);
    let (phase, message) = match &run.phase {
        RunPhase::Active if crate::holds::suspends_runs(service) => {
            (Phase::Ended(Ending::NoRun), format!("run {number} of {name} is suspended: {done}"))
        }
        RunPhase::Active => {
            let waits = waits_for(view, service).map(|whom| format!(": waits for {whom}"));
            let waits = waits.unwrap_or_default();
            (Phase::Running, format!("run {number} of {name}: {done}{waits}"))
        }
        RunPhase::Complete => {
            let message = format!("run {number} of {name} is complete: {done}");
            (Phase::Ended(Ending::RunComplete), message)
        }
        RunPhase::Failed { reason } => {
            let message = format!(
                "run {number} of {name} failed, {done}: {reason}; correct the job, then start another run \
                 with `swarm service run {name}`"
            );
            (Phase::Ended(Ending::RunFailed), message)
        }
        other @ (RunPhase::Replaced | RunPhase::Stopped | RunPhase::Skipped { .. }) => {
            let ending = match other {
                RunPhase::Replaced => Ending::RunReplaced,
                RunPhase::Active
                | RunPhase::Complete
                | RunPhase::Failed { .. }
                | RunPhase::Stopped
                | RunPhase::Skipped { .. } => Ending::RunStopped,
            };
            let message = format!(
                "run {number} of {name} was {}, {done}: see `swarm service runs {name}`",
                other.word()
            );
            (Phase::Ended(ending), message)
        }
    };
    let mut progress = Progress::new(phase, message);
    (progress.ready, progress.desired) = (run.succeeded.count(), run.completions);
    if run.is_active() {
        let current = tasks.iter().filter(|summary| summary.current);
        progress.reasons = reasons(current, RestartCondition::OnFailure, seen);
        progress.downloads = downloads(&tasks);
    }
    progress
}

/// The progress if the change started no run, or if the run is no longer stored.
fn without_run(service: &Service, seen: &Seen, now: Timestamp) -> Progress {
    let name = &service.spec.name;
    if let Some(number) = seen.run {
        let message = format!(
            "run {number} of {name} ended, and its result is no longer stored: see `swarm events`, and keep \
             more runs with `swarm service update --keep-runs`"
        );
        return Progress::new(Phase::Ended(Ending::RunForgotten), message);
    }
    let next_at = next_run(service, now);
    let message = match next_at {
        Some(at) => format!("the next run of {name} is at {at}"),
        None => format!("changed: this applies from the next run of {name} on"),
    };
    Progress { next_at, ..Progress::new(Phase::Ended(Ending::NoRun), message) }
}
