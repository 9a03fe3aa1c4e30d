//! The decisions for a job that has [`RunRules`]: when its run ends, and when a failed slot is tried again.

use std::time::Duration;

use swarm_model::backoff::doubled;
use swarm_model::container_status::{ContainerPhase, ContainerStatus, WaitReason};
use swarm_model::job::{Run, RunPhase};
use swarm_model::pod::ContainerRole;
use swarm_model::restart::RestartRecord;
use swarm_model::run_rules::{FAILED_SLOTS, RunRules, TOO_MANY_FAILED_SLOTS, TOO_MANY_FAILURES};
use swarm_model::task::Task;

use crate::orchestrator::clock::ahead;
use crate::orchestrator::failure_text::end;
use crate::orchestrator::placement_request::Seed;
use crate::orchestrator::round::Round;
use crate::orchestrator::slot::{Next, SlotPlan};
use crate::round_context::recency;

/// The delay before a slot's second attempt. It doubles with each failure.
const DELAY_FIRST: Duration = Duration::from_secs(10);
const DELAY_MAX: Duration = Duration::from_secs(360);

/// The attempt that follows the failed task `last`.
pub(super) fn retry(last: &Task) -> Seed {
    let RestartRecord { streak, attempts, .. } = last.restart;
    let delay = doubled((DELAY_FIRST, DELAY_MAX), streak);
    let record = RestartRecord {
        streak: streak.saturating_add(1),
        attempts: attempts.saturating_add(1),
        ..last.restart
    };
    Seed { record, not_before: Some(last.meta.updated_at.after(delay)) }
}

/// Stops the slot's task at its deadline, and postpones a new task until its delay has passed. Returns whether the
/// slot waits for that delay.
pub(super) fn keep_time(
    round: &mut Round<'_, '_>,
    rules: &RunRules,
    plan: &mut SlotPlan<'_>,
) -> bool {
    let now = round.facts.now;
    if let Some((task, span)) = plan.keep.filter(|it| it.node.is_some()).zip(rules.task_deadline_ms)
    {
        match ahead(task.meta.created_at.min(now), Duration::from_millis(span), now) {
            Some(at) => round.wake(at),
            None => plan.stop.extend(plan.keep.take()),
        }
    }
    let Next::Create { seed, .. } = &mut plan.next else { return false };
    let Some(at) = seed.not_before.take().filter(|at| *at > now && at.since(now) <= DELAY_MAX)
    else {
        return false;
    };
    round.wake(at);
    plan.next = Next::Nothing;
    true
}

/// The result of `run`, if the rules end it now. `plans` are its unfinished slots that have tasks.
pub(super) fn verdict(
    rules: &RunRules,
    run: &Run,
    plans: &[(&[&Task], SlotPlan<'_>)],
) -> Option<RunPhase> {
    let tasks = || plans.iter().flat_map(|it| it.0);
    let failures = tasks().map(|it| restarts(it)).fold(run.failures, u32::saturating_add);
    let failed = run.failed.count();
    let reason = if rules.max_failures.is_some_and(|most| failures > most) {
        let last = tasks().filter(|it| !it.status.error.is_empty()).max_by_key(|it| recency(it));
        let said = last.map(|it| format!(": task {}: {}", it.slot, end(it))).unwrap_or_default();
        format!("{TOO_MANY_FAILURES}{said}")
    } else if rules.max_failed_slots.is_some_and(|most| failed > most) {
        format!("{TOO_MANY_FAILED_SLOTS}: {failed} of {}", run.completions)
    } else if failed > 0 && run.open_slots().next().is_none() {
        format!("{FAILED_SLOTS}: {failed} of {}", run.completions)
    } else {
        let is_drained = is_draining(rules, run) && !tasks().any(|it| it.is_active());
        return (is_drained || rules.is_success(&run.succeeded)).then_some(RunPhase::Complete);
    };
    Some(RunPhase::Failed { reason })
}

/// Whether a task has found the shared queue empty, so that no further task starts.
pub(super) fn is_draining(rules: &RunRules, run: &Run) -> bool {
    rules.shares_queue && !run.succeeded.is_empty()
}

fn restarts(task: &Task) -> u32 {
    // An attempt counts when it has failed, so that the last permitted restart can still succeed.
    let failures = |it: &ContainerStatus| {
        it.restarts
            .saturating_add(u32::from(it.state == ContainerPhase::Waiting(WaitReason::BackOff)))
    };
    let own = task
        .status
        .containers
        .iter()
        .filter(|it| matches!(it.role, ContainerRole::Main | ContainerRole::Init));
    own.map(failures).fold(0, u32::saturating_add)
}
