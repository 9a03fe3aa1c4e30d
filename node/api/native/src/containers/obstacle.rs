//! What the error of a task that has not started means for the caller who waits for the start.
//!
//! A task's error holds failures and reasons for waiting alike. This module tells them apart.

use swarm_model::lifecycle::{AWAITS_NODE, PULLS};
use swarm_model::meta::Version;
use swarm_model::node::{Node, Reachability};
use swarm_model::task::{Task, TaskStatus};
use swarm_model::task_state::ObservedState;

/// What keeps a task from starting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// It normally ends by itself within seconds.
    Passing,
    /// It stays until a user acts, or until something outside the cluster recovers.
    Lasting,
}

impl Obstacle {
    /// The obstacle of `task`, which can only run on `node`; `None` while the task makes progress.
    pub(super) fn of(task: &Task, node: Option<&Node>) -> Option<Self> {
        judge(&task.status, node.is_some_and(|node| is_returning(node, task.meta.version)))
    }
}

/// Whether the scheduler, when it wrote its reason at `explained`, may not have known that `node` is up. The node
/// serves this request, so the leader will soon hear from it.
fn is_returning(node: &Node, explained: Version) -> bool {
    node.status.reachability != Reachability::Ready || node.meta.version > explained
}

fn judge(status: &TaskStatus, is_node_returning: bool) -> Option<Obstacle> {
    // A download keeps the error of the wait before it.
    if status.error.is_empty() || status.message.starts_with(PULLS) {
        return None;
    }
    let passes = if status.state <= ObservedState::Pending {
        is_node_returning || awaits_end_of_task(&status.error)
    } else {
        status.message == AWAITS_NODE
    };
    Some(if passes { Obstacle::Passing } else { Obstacle::Lasting })
}

/// Whether the scheduler's `reason` is another task that still has the volume or the room. The status of a task
/// only has the text.
fn awaits_end_of_task(reason: &str) -> bool {
    reason.starts_with("waits for ") && reason.contains(" to end")
}

#[cfg(test)]
mod tests {
    use swarm_model::lifecycle::AWAITS_IMAGE;

    use super::ObservedState::{Pending, Preparing, Starting};
    use super::Obstacle::{Lasting, Passing};
    use super::*;

    fn status(state: ObservedState, message: &str, error: &str) -> TaskStatus {
        let (message, error) = (message.to_owned(), error.to_owned());
        TaskStatus { state, message, error, ..TaskStatus::default() }
    }

    #[test]
    fn only_what_ends_by_itself_is_passing() {
        for (state, message, error, expected) in [
            (Preparing, "preparing", "", None),
            (Preparing, "pulling app:1", "the data plane has no rules yet", None),
            (Preparing, AWAITS_NODE, "the data plane has no rules yet", Some(Passing)),
            (Starting, AWAITS_NODE, "the data plane does not answer yet", Some(Passing)),
            (Pending, "", "waits for db.run1.1 to end: volume data is in use", Some(Passing)),
            (Pending, "", "no suitable node (1 node: drained)", Some(Lasting)),
            (Preparing, AWAITS_IMAGE, "connection refused", Some(Lasting)),
            (Preparing, "waiting for disk space", "disk full", Some(Lasting)),
        ] {
            assert_eq!(judge(&status(state, message, error), false), expected, "{error}");
        }
    }

    #[test]
    fn a_returning_node_excuses_only_the_scheduler() {
        let unplaced = status(Pending, "", "no suitable node (1 node: not heard from)");
        assert_eq!(judge(&unplaced, true), Some(Passing));
        assert_eq!(judge(&status(Preparing, AWAITS_IMAGE, "refused"), true), Some(Lasting));
    }
}
