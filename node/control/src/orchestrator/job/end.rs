//! Ends the runs of a job that cannot succeed, or that are waiting only for nodes that take no task.
//!
//! A successful run needs no decision here: the state machine ends a run when the run's last slot succeeds.

use std::sync::Arc;
use std::time::Duration;

use swarm_model::anchor::JOB_DELAY;
use swarm_model::job::{RUN_REASON_MAX, Run, RunPhase};
use swarm_model::node::{Availability, Node, Reachability};
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::view::View;

use super::super::Round;
use super::super::clock::{heard_at, over_at};
use super::super::failure_text::end;
use super::super::slot::{Next, SlotPlan};
use super::attempt::still_there;
use super::held_up_by;
use super::narrow::waits_until;
use crate::enforcer::{meets_constraints, takes};
use crate::node_names::NodeNames;
use crate::outlook::why_not;
use crate::round_context::{RoundContext, recency};

/// Whether the slot's node was removed from the cluster.
pub(super) fn is_gone(facts: RoundContext<'_>, slot: Slot) -> bool {
    match slot {
        Slot::JobNode { node, .. } => !facts.view.nodes.contains_key(&node),
        Slot::Job { .. } | Slot::Replica(_) | Slot::Node(_) => false,
    }
}

/// The result of the run, if it ends now. If the run continues, requests a wake-up at its deadline.
pub(super) fn end_of(
    round: &mut Round<'_, '_>,
    run: &Run,
    plans: &[(&[&Task], SlotPlan<'_>)],
) -> Option<RunPhase> {
    let rules = round.service.spec.run_rules.as_ref();
    let verdict = rules.and_then(|it| super::rules::verdict(it, run, plans));
    if verdict.is_some() || rules.is_some() && crate::holds::suspends_runs(round.service) {
        return verdict;
    }
    let failed = plans.iter().find(|(_, plan)| {
        let Next::Finished { failed, .. } = plan.next else { return false };
        failed
    });
    if let Some((tasks, plan)) = failed {
        let last = tasks.iter().max_by_key(|task| recency(task));
        let said = last.map(|task| format!(": {}", end(task))).unwrap_or_default();
        let why = why_not(&round.service.restart_policy());
        return Some(failure(format!("task {}{said}; {why}", plan.slot)));
    }
    if run.open_slots().all(|(_, slot)| is_gone(round.facts, slot)) {
        // All slots that have not succeeded are on removed nodes. The state machine ends a run only when the last
        // slot succeeds, but these slots can never succeed. The run must therefore be ended here.
        let none = run.succeeded.count() == 0;
        let reason = "all its nodes were removed from the cluster".to_owned();
        return Some(if none { RunPhase::Failed { reason } } else { RunPhase::Complete });
    }
    let Some(deadline) = round.service.spec.job.deadline_ms else { return stranded(round, run) };
    if round.facts.still {
        // A forecast does not know how long tasks work, so it cannot tell whether they meet a deadline.
        return None;
    }
    let deadline = Duration::from_millis(deadline);
    let (due, now) = (run.started_at.after(deadline), round.facts.now);
    if due <= now {
        if let Some(heard) = heard_at(round.facts, run.started_at) {
            // Wait for the nodes' reports: the run's tasks may have finished before the deadline while there was
            // no leader.
            round.wake(heard);
            return None;
        }
        let left = run.completions - run.succeeded.count();
        let why = kept_from_starting(round, plans);
        let why = why.map(|why| format!(": {why}")).unwrap_or_default();
        let of = run.completions;
        return Some(failure(format!(
            "its deadline has passed, and {left} of {of} tasks have not succeeded{why}"
        )));
    }
    // If the start time is in the future, it was recorded with a different clock. In that case, count the deadline
    // from now, so that the wake-up is not delayed.
    round.wake(due.min(now.after(deadline)));
    None
}

/// The failure of a global job's run whose remaining nodes have taken no task for [`JOB_DELAY`]. Such a run would
/// keep the next ones from all other nodes.
fn stranded(round: &mut Round<'_, '_>, run: &Run) -> Option<RunPhase> {
    let (view, service) = (round.facts.view, round.service);
    if crate::holds::suspends_runs(service) {
        return None;
    }
    let (mut since, mut closed) = (run.started_at, Vec::new());
    for (_, slot) in run.open_slots() {
        let Slot::JobNode { node, .. } = slot else { return None };
        let Some(node) = view.nodes.get(&node) else { continue };
        let is_open = takes(view, service, node) && meets_constraints(service, node);
        if is_open || view.tasks_in(service.id, slot).any(|task| still_there(view, task)) {
            return None;
        }
        if !crate::taints::admits(view, service, node) && waits_until(round.facts).is_some() {
            return None;
        }
        since = since.max(node.meta.updated_at);
        closed.push(node);
    }
    if let Some(at) = over_at(round.facts, since, JOB_DELAY) {
        round.wake(at);
        return None;
    }
    let names = NodeNames::of(view);
    let tell = |node: &&Arc<Node>| {
        let why = match (node.status.reachability, node.spec.availability) {
            (Reachability::Down | Reachability::Unknown, _) => "unreachable",
            (Reachability::Ready, Availability::Drain) => "drained",
            (Reachability::Ready, Availability::Pause) => "paused",
            (Reachability::Ready, Availability::Active) => "not suitable",
        };
        format!("{} is {why}", names.get(node.id))
    };
    let all: Vec<String> = closed.iter().map(tell).collect();
    Some(failure(format!("it could not run on all its nodes: {}", all.join(", "))))
}

fn failure(mut reason: String) -> RunPhase {
    reason.truncate(reason.floor_char_boundary(RUN_REASON_MAX));
    RunPhase::Failed { reason }
}

/// Why tasks of an active run have not started yet. The reason is stored with the run, because the waiting tasks
/// are removed when the run ends.
fn kept_from_starting(round: &Round<'_, '_>, plans: &[(&[&Task], SlotPlan<'_>)]) -> Option<String> {
    if let Some(whom) = waits_for(round.facts.view, round.service) {
        return Some(format!("it waited for {whom}"));
    }
    let mut tasks = plans.iter().flat_map(|(tasks, _)| tasks.iter());
    let told =
        |task: &&&Task| task.is_active() && task.node.is_none() && !task.status.error.is_empty();
    tasks.find(told).map(|task| format!("task {}: {}", task.slot, task.status.error))
}

/// Names the tasks of earlier runs that must end before a new run of `service` can start its own tasks.
pub fn waits_for(view: &View, service: &Service) -> Option<String> {
    let tasks = held_up_by(view, service);
    let first = tasks.first()?;
    let host = first.node.map(|node| format!(" on {}", NodeNames::of(view).get(node)));
    let host = host.unwrap_or_default();
    let more = match tasks.len() - 1 {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let (name, slot) = (&service.spec.name, first.slot);
    Some(format!("the end of {name}.{slot}{host}{more}, from earlier runs"))
}
