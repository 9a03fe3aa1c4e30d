//! Cleanup of services that are being removed, tasks without a service, and tasks on lost nodes.
//!
//! This module creates no replacement tasks.

use std::time::Duration;

use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::units::Timestamp;

use crate::anchoring::blocks_its_slot;
use crate::draft::Draft;
use crate::reaper;
use crate::round_context::{Host, RoundContext};

/// How long the leader waits for an unreachable node to stop a task that should stop. If the node returns within
/// this time, it is told to stop the task. Otherwise the task counts as ended. (Swarmkit waits the same time.)
pub const ORPHAN_AFTER: Duration = Duration::from_secs(24 * 3600);

/// Takes the removal of a service one step further.
pub(crate) fn remove_service(
    facts: RoundContext<'_>,
    service: &Service,
    tasks: &[&Task],
    draft: &mut Draft,
) {
    for task in tasks {
        remove_task(facts, task, draft);
    }
    if tasks.iter().all(|task| facts.has_vanished(task) && !task.is_pinned()) {
        draft.delete_service(service);
    }
}

/// Takes the removal of an unwanted task one step further: first the task is stopped, and then it is removed from
/// the state.
pub(crate) fn remove_task(facts: RoundContext<'_>, task: &Task, draft: &mut Draft) {
    reaper::forget(facts, task, draft);
    draft.desire(task, DesiredState::Remove);
    give_up_lost(facts, task, draft);
}

/// Marks a task as orphaned if its node was removed. A task that should stop is also marked if its node has been
/// unreachable for [`ORPHAN_AFTER`], unless its slot waits for that node.
pub(crate) fn give_up_lost(facts: RoundContext<'_>, task: &Task, draft: &mut Draft) {
    if task.status.state.is_terminal() {
        return;
    }
    match facts.host(task.node) {
        Host::Gone => draft.orphan(task, "its node was removed from the cluster"),
        Host::Down(node) if task.desired >= DesiredState::Shutdown => {
            if gives_up_at(node.status.since) <= facts.now && !blocks_its_slot(facts, task) {
                draft.orphan(task, "its node has been down for 24 hours");
            }
        }
        Host::Down(_) | Host::Unplaced | Host::Alive(_) => {}
    }
}

/// The time at which a task that should stop is marked as orphaned, if its node has been unreachable since
/// `since`.
pub(crate) fn gives_up_at(since: Timestamp) -> Timestamp {
    since.after(ORPHAN_AFTER)
}
