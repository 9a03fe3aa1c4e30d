//! Explains in words why tasks are not in their desired state.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::lifecycle::{NOT_LISTENING, PRE_RUNS, PULLS};
use swarm_model::ordering::OrderBy as _;
use swarm_model::restart::RestartCondition;
use swarm_model::task::ExitStatus;
use swarm_model::task_state::{DesiredState, ObservedState};

use super::report::{Cause, Ended, Reason, Seen};
use crate::summary::TaskSummary;

/// Why tasks do not run. Tasks are grouped by name, so that a task and its replacements form one group. If the
/// newest task of a group is not running, the group's newest known reason is returned.
pub(super) fn reasons<'a>(
    tasks: impl IntoIterator<Item = &'a TaskSummary>,
    condition: RestartCondition,
    seen: &Seen,
) -> Vec<Reason> {
    let mut by_name = BTreeMap::<&str, Vec<&TaskSummary>>::new();
    for summary in tasks {
        by_name.entry(&summary.name).or_default().push(summary);
    }
    let reason = |mut tasks: Vec<&TaskSummary>| {
        tasks.order_by_key(|summary| {
            let open = summary.task.desired <= DesiredState::Running;
            (std::cmp::Reverse(open), std::cmp::Reverse(summary.task.meta.created_at))
        });
        let newest = &tasks.first()?.task.status;
        let runs = newest.state == ObservedState::Running && !newest.is_restarting();
        if let Some(reason) = predecessor(&tasks) {
            return Some(reason);
        }
        let said = || tasks.iter().find_map(|summary| why(summary, condition, seen));
        // The failure of an earlier task is more helpful than the state of the current attempt.
        if runs { None } else { said().or_else(|| tasks.iter().find_map(|summary| hook(summary))) }
    };
    by_name.into_values().filter_map(reason).collect()
}

/// The reason for the first of `tasks`, if that task waits for its predecessor to end and release a port or
/// resources. This reason is reported instead of the scheduler's reason.
fn predecessor(tasks: &[&TaskSummary]) -> Option<Reason> {
    let (newest, others) = tasks.split_first()?;
    let status = &newest.task.status;
    if status.state > ObservedState::Pending || status.error.is_empty() {
        return None;
    }
    let stops =
        |it: &&&TaskSummary| it.task.desired > DesiredState::Running && it.task.holds_node();
    let former = others.iter().find(stops)?;
    let text = format!("{}: waits until the previous task has stopped{}", newest.name, on(former));
    Some(of_task(newest, Cause::Pending, text))
}

/// Why tasks of an older version have not been replaced. Each reason is listed once.
pub(super) fn held_back(tasks: &[TaskSummary]) -> Vec<Reason> {
    let old = tasks.iter().filter(|summary| !summary.current && summary.task.is_active());
    let said: BTreeSet<_> = old.map(|summary| (&summary.service_name, &summary.note)).collect();
    let said = said.into_iter().filter(|(_, note)| !note.is_empty());
    let reason = |(service, note)| Reason {
        cause: Cause::HeldBack,
        task: None,
        text: format!("{service}: {note}"),
        last_line: None,
    };
    said.map(reason).collect()
}

/// A warning for the first current task that does not listen on its published ports.
pub(super) fn not_listening(tasks: &[TaskSummary]) -> Option<Reason> {
    let is_silent = |it: &&TaskSummary| {
        it.current && it.task.is_active() && it.task.status.message == NOT_LISTENING
    };
    let first = tasks.iter().find(is_silent)?;
    let text = format!("warning: {}{} {}", first.name, on(first), first.task.status.error);
    Some(of_task(first, Cause::NotListening, text))
}

/// The images that nodes are downloading for `tasks`.
pub(super) fn downloads(tasks: &[TaskSummary]) -> Vec<Reason> {
    let pulls = |summary: &&TaskSummary| {
        let status = &summary.task.status;
        summary.task.is_active()
            && status.state == ObservedState::Preparing
            && status.message.starts_with(PULLS)
    };
    let text = |it: &TaskSummary| format!("{}: {}{}", it.name, it.task.status.message, on(it));
    tasks
        .iter()
        .filter(pulls)
        .map(|summary| of_task(summary, Cause::Pulling, text(summary)))
        .collect()
}

/// How a task ended, on which node, and why.
pub(super) fn end(summary: &TaskSummary, seen: &Seen) -> Reason {
    let status = &summary.task.status;
    let state = match status.is_restarting() {
        true => "restarting".to_owned(),
        false => status.state.to_string().to_lowercase(),
    };
    let last_line = ended(summary).and_then(|ended| seen.last_lines.get(&ended)?.clone());
    let text = match status.exit {
        _ if status.failed_by_program() => {
            let said = last_line.iter().map(|line| format!(": {line}")).collect::<String>();
            format!(": {}{said} (its output: `swarm service logs {}`)", status.error, summary.name)
        }
        _ if !status.error.is_empty() => format!(": {}", status.error),
        Some(ExitStatus { code: Some(code), .. }) => format!(": exit code {code}"),
        Some(ExitStatus { signal: Some(signal), .. }) => format!(": ended by signal {signal}"),
        Some(_) | None => String::new(),
    };
    let text = format!("{}: {state}{}{text}", summary.name, on(summary));
    let cause = match status.state {
        ObservedState::Rejected => Cause::Rejected,
        ObservedState::Orphaned => Cause::Orphaned,
        ObservedState::Complete => Cause::Restarts,
        ObservedState::Failed | ObservedState::Shutdown => Cause::Failed,
        ObservedState::New
        | ObservedState::Pending
        | ObservedState::Assigned
        | ObservedState::Accepted
        | ObservedState::Preparing
        | ObservedState::Ready
        | ObservedState::Starting
        | ObservedState::Running => Cause::Pending,
    };
    Reason { last_line, ..of_task(summary, cause, text) }
}

/// The key under which [`Seen`] stores the last output line of a task; `None` unless the task's program failed.
pub(super) fn ended(summary: &TaskSummary) -> Option<Ended> {
    let status = &summary.task.status;
    status
        .failed_by_program()
        .then(|| Ended { name: summary.name.clone(), error: status.error.clone() })
}

/// The problem of a task, if there is one.
fn why(summary: &TaskSummary, condition: RestartCondition, seen: &Seen) -> Option<Reason> {
    let status = &summary.task.status;
    match status.state {
        // The task waits for its node, or for its restart in place.
        _ if summary.task.is_active() && !status.runs() && !status.error.is_empty() => {
            Some(end(summary, seen))
        }
        ObservedState::Starting => {
            let health = status.health.as_ref().filter(|health| !health.message.is_empty())?;
            let (name, on) = (&summary.name, on(summary));
            let text = format!("{name}: not healthy yet{on}: {}", health.message);
            Some(of_task(summary, Cause::Unhealthy, text))
        }
        ObservedState::New | ObservedState::Pending if status.error.is_empty() => None,
        ObservedState::New
        | ObservedState::Pending
        | ObservedState::Failed
        | ObservedState::Rejected
        | ObservedState::Orphaned => Some(end(summary, seen)),
        ObservedState::Complete if condition == RestartCondition::Any => {
            let mut end = end(summary, seen);
            end.text.push_str("; it is started again each time (--restart-condition any)");
            Some(end)
        }
        ObservedState::Assigned
        | ObservedState::Accepted
        | ObservedState::Preparing
        | ObservedState::Ready
        | ObservedState::Running
        | ObservedState::Complete
        | ObservedState::Shutdown => None,
    }
}

/// A note if the task waits for its pre hook.
fn hook(summary: &TaskSummary) -> Option<Reason> {
    let status = &summary.task.status;
    let runs = status.state == ObservedState::Starting && status.message == PRE_RUNS;
    let text = || format!("{}: {PRE_RUNS}{}", summary.name, on(summary));
    runs.then(|| of_task(summary, Cause::Hook, text()))
}

fn of_task(summary: &TaskSummary, cause: Cause, text: String) -> Reason {
    Reason { cause, task: Some(summary.task.id), text, last_line: None }
}

/// Names the node of a task, in a form that can be appended to a message.
fn on(summary: &TaskSummary) -> String {
    summary.place.as_ref().map_or_else(String::new, |place| format!(" on {place}"))
}
