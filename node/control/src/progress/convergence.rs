//! Whether the tasks of a service run as wanted.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_model::lifecycle::AWAITS_IMAGE;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::slot::Slot;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::units::Timestamp;
use swarm_model::update::UpdateState;

use super::reasons::{end, reasons};
use super::report::{Cause, Expect, Reason, Seen};
use crate::counts::Counts;
use crate::outlook::Outlook;
use crate::summary::TaskSummary;

/// If a global service has had no task for this long, the service is assumed to need no task.
const EMPTY_GRACE: Duration = Duration::from_millis(500);

/// The state of a service's tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    /// All wanted tasks have run for long enough.
    Converged {
        /// Number of tasks that run or are complete.
        tasks: u32,
    },
    /// Some wanted tasks are not running yet, or have not run for long enough.
    Waiting {
        /// Number of tasks that run or are complete.
        running: u32,
        /// Number of wanted tasks.
        desired: u32,
        /// Why tasks do not run.
        reasons: Vec<Reason>,
        /// The next time at which a delayed task starts.
        next: Option<Timestamp>,
    },
    /// The service will not run unless it is changed.
    Stuck(Reason),
    /// No node can start one of the tasks until the cause is corrected.
    Rejected(Reason),
}

/// Judges the tasks of `service`. A service has converged after its tasks have run for the monitor time,
/// `expect.monitor`. `seen` remembers between calls since when each task has been running.
pub(super) fn judge(
    service: &Service,
    counts: Counts,
    tasks: &[TaskSummary],
    expect: Expect,
    seen: &mut Seen,
) -> Verdict {
    let condition = service.spec.task_template.restart_policy.condition;
    let is_wanted = |summary: &&TaskSummary| {
        let ended = matches!(summary.outlook, Outlook::Done | Outlook::GivenUp { .. });
        ended || summary.task.desired <= DesiredState::Running
    };
    // While an update waits for a user's decision or is on hold, tasks of both the old and the new version are
    // counted.
    let both = service.update.as_ref().is_some_and(UpdateState::awaits_user)
        || crate::holds::holds_update(service);
    let (counted, old): (Vec<&TaskSummary>, Vec<_>) =
        tasks.iter().partition(|summary| summary.current || both);
    let wanted: Vec<_> = counted.iter().copied().filter(is_wanted).collect();
    let runs = |it: &&&TaskSummary| {
        it.task.status.state == ObservedState::Running && !it.task.status.is_restarting()
    };
    let running: BTreeSet<_> = wanted.iter().filter(runs).map(|summary| summary.task.id).collect();
    let serves = |summary: &&&TaskSummary| runs(summary) || summary.outlook == Outlook::Done;
    let served = slots(wanted.iter().filter(serves));
    let is_left = |summary: &&TaskSummary| is_wanted(summary) && summary.task.is_active();
    let left = old.iter().copied().filter(is_left).count();
    let now = seen.elapsed;
    seen.running_since.retain(|id, _| running.contains(id));
    for id in &running {
        seen.running_since.entry(*id).or_insert(now);
    }
    let desired = match service.spec.mode {
        // Count the slots that have a wanted task, because the number cannot be derived from the nodes: a node
        // that is suitable for only one of the two versions may or may not have a task.
        ServiceMode::Global {} if both => count(&slots(&wanted)),
        ServiceMode::Replicated { .. }
        | ServiceMode::Global {}
        | ServiceMode::ReplicatedJob { .. }
        | ServiceMode::GlobalJob {} => counts.desired,
    };
    let there = count(&served);
    let settled = seen.running_since.values().all(|since| now - *since >= expect.monitor);
    let is_global = service.spec.mode == (ServiceMode::Global {});
    let known = !is_global || desired > 0 || now >= expect.monitor.max(EMPTY_GRACE);
    if there == desired && left == 0 && settled && known {
        return Verdict::Converged { tasks: there };
    }
    // After a scale-down, the slots that are removed or about to be removed do not matter.
    let has_enough =
        matches!(service.spec.mode, ServiceMode::Replicated { .. }) && there >= desired;
    let kept = tasks.iter().filter(|it| it.task.desired != DesiredState::Remove);
    let kept: BTreeSet<Slot> = kept.map(|it| it.task.slot).collect();
    let needed = if has_enough { &served } else { &kept };
    let is_open = |slot: &Slot| needed.contains(slot) && !served.contains(slot);
    let unserved = || wanted.iter().copied().filter(|it| is_open(&it.task.slot));
    if let Some(reason) = unserved().find_map(|summary| given_up(summary, seen)) {
        return Verdict::Stuck(reason);
    }
    if let Some(reason) = unserved().find_map(|summary| rejected(summary, seen)) {
        return Verdict::Rejected(reason);
    }
    let next = wanted.iter().filter_map(|summary| match summary.outlook {
        Outlook::Waits { until, .. } => Some(until),
        Outlook::Open | Outlook::Done | Outlook::GivenUp { .. } => None,
    });
    let next = next.min();
    // The reasons ignore tasks that ended before the update began, even if these tasks have the current version.
    let since = service.update.as_ref().map(|update| update.started_at);
    let told = counted.into_iter().filter(|summary| {
        summary.task.is_active() || since.is_none_or(|since| summary.task.meta.updated_at >= since)
    });
    // The reasons include tasks of the old version that are still stopping, because their successors wait for
    // them.
    let stopping = old.into_iter().filter(|summary| {
        let task = &summary.task;
        task.desired > DesiredState::Running && task.status.state == ObservedState::Running
    });
    let told = told.chain(stopping).filter(|it| needed.contains(&it.task.slot));
    let reasons = reasons(told, condition, seen);
    Verdict::Waiting { running: there, desired, reasons, next }
}

/// The time after which `judge` may give another verdict even if no task changes. That happens when a task has run
/// for the monitor time, or when a global service without tasks is assumed to need none.
pub(super) fn settles_in(service: &Service, expect: Expect, seen: &Seen) -> Option<Duration> {
    let grace =
        (service.spec.mode == (ServiceMode::Global {})).then(|| expect.monitor.max(EMPTY_GRACE));
    let due = seen.running_since.values().map(|since| *since + expect.monitor);
    let open = due.chain(grace).filter(|due| *due > seen.elapsed);
    open.min().map(|due| due - seen.elapsed)
}

fn slots<'a>(tasks: impl IntoIterator<Item = &'a &'a TaskSummary>) -> BTreeSet<Slot> {
    tasks.into_iter().map(|summary| summary.task.slot).collect()
}

fn count(slots: &BTreeSet<Slot>) -> u32 {
    u32::try_from(slots.len()).unwrap_or(u32::MAX)
}

/// Why no node can start a task at the moment. A node only waits for an image if no other node is left to try.
fn rejected(summary: &TaskSummary, seen: &Seen) -> Option<Reason> {
    let text = match summary.rejected_everywhere {
        true => format!("{}: {}", summary.name, summary.note),
        false if summary.task.status.message == AWAITS_IMAGE => end(summary, seen).text,
        false => return None,
    };
    Some(Reason { cause: Cause::Rejected, text, ..end(summary, seen) })
}

/// Why a task is not restarted any more.
fn given_up(summary: &TaskSummary, seen: &Seen) -> Option<Reason> {
    let Outlook::GivenUp { .. } = summary.outlook else { return None };
    let end = end(summary, seen);
    Some(Reason { text: format!("{}; {}", end.text, summary.note), ..end })
}

#[cfg(test)]
#[path = "convergence_tests.rs"]
mod tests;
