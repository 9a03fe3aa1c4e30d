//! Reports whether a service runs as wanted, whether a node is drained, or whether the certificate authority (CA)
//! was replaced. If not, the report gives the reasons. All clients get the same report.
//!
//! This module reports the result of the leader's decisions, and decides nothing. The caller keeps the
//! observations from earlier views and passes them in.

mod authority;
mod convergence;
mod crashes;
mod drain;
mod reasons;
mod report;
mod run;
mod stopping;
mod update;

pub use authority::replacement;
pub use drain::drain;
pub use report::{Cause, Ended, Ending, Expect, Phase, Progress, Reason, Seen, Unread};
pub use run::tally;
pub use stopping::removal;

use swarm_model::node::Reachability;
use swarm_model::ordering::OrderBy as _;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::slot::Slot;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use self::convergence::{Verdict, judge, settles_in};
use self::reasons::{downloads, end, ended, held_back, not_listening};
use self::update::{UpdateProgress, is_replaced, update_progress};
use crate::counts::{Counts, counts};
use crate::holds::{is_overdue, waits_for_nodes};
use crate::summary::{Summaries, TaskSummary};

/// Reports the progress of `service`. `expect` says what the caller waits for, and `seen` holds the caller's
/// observations from earlier views.
pub fn progress(
    view: &View,
    service: &Service,
    expect: Expect,
    seen: &mut Seen,
    now: Timestamp,
) -> Progress {
    let mut summaries = Summaries::new(view, now);
    let mut tasks: Vec<_> = view.tasks_of(service.id).map(|task| summaries.of(task)).collect();
    let age = |it: &TaskSummary| std::cmp::Reverse((it.task.meta.created_at, it.task.id));
    tasks.order_by(|a, b| a.task.slot.cmp(&b.task.slot).then_with(|| age(a).cmp(&age(b))));
    let mut progress = if service.spec.mode.is_job() {
        run::progress(view, service, &tasks, expect, seen, now)
    } else {
        of_service(view, service, &tasks, expect, seen)
    };
    if progress.phase == Phase::Ended(Ending::Converged) {
        stopping::await_stops(view, service, &mut progress);
    }
    crashes::end_if_lasting(service, &tasks, seen, &mut progress);
    if !matches!(progress.phase, Phase::Ended(ending) if !ending.is_success()) {
        progress.reasons.extend(not_listening(&tasks));
    }
    progress.unread = unread(&progress, &tasks, seen);
    progress
}

/// The progress of a service that is not a job.
fn of_service(
    view: &View,
    service: &Service,
    tasks: &[TaskSummary],
    expect: Expect,
    seen: &mut Seen,
) -> Progress {
    let name = &service.spec.name;
    if is_replaced(service, expect, seen) {
        let message = format!(
            "another update of {name} has superseded this one: see `swarm service history {name}`"
        );
        return Progress::new(Phase::Ended(Ending::Replaced), message);
    }
    let counts = counts(view, service);
    let verdict = judge(service, counts, &awaited(view, tasks), expect, seen);
    let mut said = Vec::new();
    match update_progress(service, counts, expect) {
        UpdateProgress::Free => {}
        UpdateProgress::Stands(cause, text) => said.push(of_update(cause, text)),
        UpdateProgress::Waits(text) => {
            let message = format!("the canary of {name} runs");
            let mut progress = updating(Phase::Ended(Ending::CanaryWaits), message, counts);
            progress.reasons.push(of_update(Cause::CanaryWaits, text));
            return progress;
        }
        UpdateProgress::Failed(ending, message) => {
            let mut progress = updating(Phase::Ended(ending), message, counts);
            progress.reasons.extend(last_crash(tasks, expect).map(|task| end(task, seen)));
            return progress;
        }
        UpdateProgress::Rolling(phase, message) => {
            if let Some(late) = tasks.iter().find(|it| is_overdue(service, &it.task)) {
                let message = format!(
                    "{message}; {} has found no node in time: {}; the update continues when a node takes it",
                    late.name, late.task.status.error
                );
                return updating(Phase::Ended(Ending::Rejected), message, counts);
            }
            if crate::availability::stalled_by(view, service).is_some() {
                let message = format!(
                    "{message}; no progress within the deadline; the update continues when the new tasks are ready"
                );
                let mut progress = updating(Phase::Ended(Ending::Crashing), message, counts);
                progress.reasons.extend(last_crash(tasks, expect).map(|task| end(task, seen)));
                return progress;
            }
            let is_unready = service.template.ready.is_some()
                && counts.updated == counts.desired
                && !tasks.iter().any(|it| it.current && it.task.status.is_ready());
            let message =
                if is_unready { format!("{message}; none is ready yet") } else { message };
            let mut progress = updating(phase, message, counts);
            if let Verdict::Waiting { reasons, .. } = verdict {
                progress.reasons = reasons;
            }
            progress.reasons.extend(held_back(tasks));
            progress.downloads = downloads(tasks);
            return progress;
        }
    }
    if lacks_nodes(service, counts, tasks) {
        let message = format!(
            "no node is suitable for the new version of {name}; the old tasks run until there is one"
        );
        return updating(Phase::Ended(Ending::Rejected), message, counts);
    }
    let mut progress = of_tasks(service, verdict);
    said.append(&mut progress.reasons);
    progress.reasons = said;
    if !matches!(progress.phase, Phase::Ended(_)) {
        progress.downloads = downloads(tasks);
        progress.look_again = settles_in(service, expect, seen);
    }
    progress
}

/// The tasks that a client waits for. A global service needs no task on a node that is down, so the tasks of that
/// node are left out.
fn awaited(view: &View, tasks: &[TaskSummary]) -> Vec<TaskSummary> {
    let is_away = |summary: &TaskSummary| {
        let Slot::Node(id) = summary.task.slot else { return false };
        view.nodes.get(&id).is_some_and(|node| node.status.reachability == Reachability::Down)
    };
    tasks.iter().filter(|summary| !is_away(summary)).cloned().collect()
}

/// The newest task whose program failed, among the tasks of the update that the caller waits for and of later
/// updates.
fn last_crash(tasks: &[TaskSummary], expect: Expect) -> Option<&TaskSummary> {
    let since = expect.since?;
    let crashed = tasks.iter().filter(|it| {
        it.task.status.failed_by_program() && it.task.update.is_some_and(|id| id.0 >= since.0)
    });
    crashed.max_by_key(|it| it.task.meta.created_at)
}

/// Whether a global service keeps its old tasks because no node is suitable for the new version yet.
fn lacks_nodes(service: &Service, counts: Counts, tasks: &[TaskSummary]) -> bool {
    service.spec.mode == (ServiceMode::Global {})
        && waits_for_nodes(service)
        && counts.desired == 0
        && tasks.iter().any(|it| !it.current && it.task.is_active())
}

/// The progress of a service if no update affects the result.
fn of_tasks(service: &Service, verdict: Verdict) -> Progress {
    let name = &service.spec.name;
    match verdict {
        Verdict::Converged { tasks } => {
            let message = format!("converged: {tasks} of {tasks} tasks run");
            let progress = Progress::new(Phase::Ended(Ending::Converged), message);
            Progress { ready: tasks, desired: tasks, ..progress }
        }
        Verdict::Stuck(reason) => {
            let message = format!(
                "service {name} does not run: {}; correct the cause, then start it again with \
                 `swarm service update --force {name}`",
                reason.text
            );
            let progress = Progress::new(Phase::Ended(Ending::GivenUp), message);
            Progress { reasons: vec![reason], ..progress }
        }
        Verdict::Rejected(reason) => {
            let message = format!(
                "service {name} does not run: {}; correct the cause on a node, or change the service; the \
                cluster keeps trying",
                reason.text
            );
            let progress = Progress::new(Phase::Ended(Ending::Rejected), message);
            Progress { reasons: vec![reason], ..progress }
        }
        Verdict::Waiting { running, desired, reasons, next } => {
            let message = format!("{running} of {desired} tasks of {name} run");
            let progress = Progress::new(Phase::Starting, message);
            Progress { ready: running, desired, reasons, next_at: next, ..progress }
        }
    }
}

fn updating(phase: Phase, message: String, counts: Counts) -> Progress {
    let progress = Progress::new(phase, message);
    Progress { ready: counts.updated, desired: counts.desired, ..progress }
}

fn of_update(cause: Cause, text: String) -> Reason {
    Reason { cause, task: None, text, last_line: None }
}

/// The failed tasks in `progress` whose last line on stderr is not known yet.
fn unread(progress: &Progress, tasks: &[TaskSummary], seen: &Seen) -> Vec<Unread> {
    let named = progress.reasons.iter().filter_map(|reason| reason.task);
    let found = named.filter_map(|id| tasks.iter().find(|summary| summary.task.id == id));
    found
        .filter_map(|summary| {
            let ended = ended(summary).filter(|ended| !seen.last_lines.contains_key(ended))?;
            Some(Unread { task: summary.task.id, node: summary.task.node?, ended })
        })
        .collect()
}
