//! Invariant T: the observed state of a task never goes back, and its node never changes.

use std::collections::BTreeMap;

use swarm_model::id::{NodeId, TaskId};
use swarm_model::meta::Revision;
use swarm_model::task_state::ObservedState;

use super::Look;

#[derive(Debug, Clone, Copy)]
struct Seen {
    revision: Revision,
    state: ObservedState,
    node: Option<NodeId>,
}

/// The newest known state of each task.
#[derive(Debug, Default)]
pub struct StatesGoForward {
    tasks: BTreeMap<TaskId, Seen>,
    has_peers: bool,
}

impl StatesGoForward {
    /// The check for a cluster of `nodes`.
    pub fn among(nodes: usize) -> Self {
        Self { tasks: BTreeMap::new(), has_peers: nodes > 1 }
    }

    /// Compares the tasks that a node reports with earlier observations.
    ///
    /// # Errors
    /// Names a task that went back or moved.
    pub fn see(&mut self, look: &Look) -> Result<(), String> {
        for entry in &look.tasks {
            let task = &entry.task;
            // A node without a leader shows its own tasks ahead of its replica, so its peers judge those.
            if self.has_peers && task.node == Some(look.info.node_id) {
                continue;
            }
            let now = Seen { revision: look.revision, state: task.status.state, node: task.node };
            let known = *self.tasks.entry(task.id).or_insert(now);
            // Replicas can lag, so the revisions decide which of the two observations is newer.
            let (older, newer) =
                if known.revision <= now.revision { (known, now) } else { (now, known) };
            if older.state > newer.state {
                return Err(format!(
                    "task {} was {} at {} and {} at {}",
                    task.id, older.state, older.revision, newer.state, newer.revision
                ));
            }
            if older.node.is_some() && older.node != newer.node {
                return Err(format!("task {} moved: {older:?}, {newer:?}", task.id));
            }
            self.tasks.insert(task.id, newer);
        }
        Ok(())
    }
}
