//! Invariant T: the observed state of a task only moves forward, its node never changes, and a deleted task never
//! comes back.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_model::id::TaskId;
use swarm_model::task::Task;
use swarm_model::view::View;

use super::Verdict;

/// The newest state on any node, and the ids of all deleted tasks.
#[derive(Debug, Default)]
pub struct Tasks {
    newest: Arc<View>,
    gone: BTreeSet<TaskId>,
}

impl Tasks {
    /// Checks the view of a node. A view is ignored if a newer view has already been checked.
    ///
    /// # Errors
    /// When a task's state has gone back, its node or slot has changed, or a deleted task is back.
    pub fn see(&mut self, view: &Arc<View>) -> Verdict {
        if view.revision <= self.newest.revision {
            return Ok(());
        }
        for (id, task) in &view.tasks {
            match self.newest.tasks.get(id) {
                Some(before) if Arc::ptr_eq(before, task) => {}
                Some(before) => step(before, task)?,
                None if self.gone.contains(id) => {
                    return Err(format!("T: task {id} was deleted and is back"));
                }
                None => {}
            }
        }
        let gone = self.newest.tasks.keys().filter(|id| !view.tasks.contains_key(*id));
        self.gone.extend(gone.copied());
        self.newest = view.clone();
        Ok(())
    }

    /// The newest state on any node.
    pub fn newest(&self) -> &Arc<View> {
        &self.newest
    }
}

fn step(before: &Task, now: &Task) -> Verdict {
    let id = now.id;
    if before.node.is_some() && before.node != now.node {
        return Err(format!(
            "T: the node of task {id} changed from {:?} to {:?}",
            before.node, now.node
        ));
    }
    let (was, is) = (before.status.state, now.status.state);
    if is < was || (was.is_terminal() && is != was) {
        return Err(format!("T: the observed state of task {id} changed from {was} to {is}"));
    }
    if now.desired < before.desired {
        return Err(format!(
            "T: the desired state of task {id} is {} again after {}",
            now.desired, before.desired
        ));
    }
    if (before.service, before.slot) != (now.service, now.slot) {
        return Err(format!("T: task {id} changed its slot"));
    }
    Ok(())
}
