//! Resources of a node that become free because tasks on the node are being stopped.
//!
//! This module only computes the sum; other modules assign the resources.

use std::time::Duration;

use swarm_model::id::NodeId;
use swarm_model::resources::Resources;
use swarm_model::task::Task;
use swarm_model::view::View;

/// If a stopping task has a longer grace period than this, its resources are not treated as free for waiting
/// tasks. The limit does not apply to a task that was stopped to make room.
const GRACE_MAX: Duration = Duration::from_secs(60);

/// The effect of the plan under construction on a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    /// The plan does not change the task so far.
    Open,
    /// The plan changes the task, and cannot change it a second time.
    Settled,
    /// The plan stops the task.
    Ending,
}

/// Whether `task` ends so soon that its resources can be treated as free.
pub(super) fn ends_soon(task: &Task, fate: &dyn Fn(&Task) -> Fate) -> bool {
    let soon = Duration::from_millis(task.template.stop_grace_ms) <= GRACE_MAX;
    ends(task, fate) && (soon || task.is_preempted())
}

/// Whether `task` was stopped, or is stopped by the plan, and has not ended yet.
pub(super) fn ends(task: &Task, fate: &dyn Fn(&Task) -> Fate) -> bool {
    task.holds_node() && (!task.is_active() || fate(task) == Fate::Ending)
}

/// The total resources of `node` that become free soon.
pub(super) fn total(view: &View, node: NodeId, fate: &dyn Fn(&Task) -> Fate) -> Resources {
    let mut comes = Resources::default();
    for task in view.tasks_on(node).filter(|task| ends_soon(task, fate)) {
        comes.add(&task.needs());
    }
    comes
}
