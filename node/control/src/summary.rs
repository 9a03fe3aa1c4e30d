//! A task as users see it: its name, its node, and what happens to it next.
//!
//! This module uses the rules of `reconcile`, but decides nothing.

use swarm_model::node_name::NodeName;
use swarm_model::slot::Slot;
use swarm_model::task::{Eviction, Task};
use swarm_model::task_state::DesiredState;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::node_names::NodeNames;
use crate::outlook::{Outlook, outlook};
use crate::wait_reasons::WaitReasons;

/// The name of a task: `web.1`, or `agent.NODE` for a global service.
pub fn task_name(view: &View, task: &Task) -> String {
    match view.services.get(&task.service) {
        Some(service) => format!("{}.{}", service.spec.name, task.slot),
        None => format!("{}.{}", task.service, task.slot),
    }
}

/// A task with everything that is known about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskSummary {
    /// The task. Its desired state is `Shutdown` if it ended and is not replaced.
    pub task: Task,
    /// Its name, see [`task_name`].
    pub name: String,
    /// The name of the task's service; empty if the service was removed.
    pub service_name: String,
    /// Its node.
    pub place: Option<NodeName>,
    /// What happens to the task next.
    pub outlook: Outlook,
    /// An explanation: how the previous task ended, why there is no restart, or which task preempted this task.
    /// May be empty.
    pub note: String,
    /// Whether the task has the service's current template.
    pub current: bool,
    /// Whether every suitable node has rejected the service's current template.
    pub rejected_everywhere: bool,
}

/// Summarizes the tasks of one view. Results that are the same for many tasks are computed once.
#[derive(Debug)]
pub struct Summaries<'v> {
    view: &'v View,
    now: Timestamp,
    node_names: NodeNames<'v>,
    held_back: WaitReasons<'v>,
}

impl<'v> Summaries<'v> {
    /// Prepares to summarize the tasks of `view`.
    pub fn new(view: &'v View, now: Timestamp) -> Self {
        Self { view, now, node_names: NodeNames::of(view), held_back: WaitReasons::new(view, now) }
    }

    /// The summary of `task`.
    pub fn of(&mut self, task: &Task) -> TaskSummary {
        let service = self.view.services.get(&task.service);
        let outlook = outlook(self.view, task, self.now);
        let rejected = self.held_back.rejected(task);
        let given_up = matches!(outlook, Outlook::GivenUp { .. });
        let note = match (&outlook, &rejected) {
            (_, Some(error)) if !given_up => match task.slot {
                Slot::Node(node) | Slot::JobNode { node, .. } => {
                    format!("{} has rejected it: {error}", self.node_names.get(node))
                }
                Slot::Replica(_) | Slot::Job { .. } => {
                    format!("every suitable node has rejected it: {error}")
                }
            },
            (Outlook::Waits { reason, .. } | Outlook::GivenUp { reason }, _) => reason.clone(),
            (Outlook::Open | Outlook::Done, _) => {
                let note = self.made_room(task).or_else(|| self.held_back.why(task));
                note.unwrap_or_default()
            }
        };
        let mut task = task.clone();
        if given_up || outlook == Outlook::Done {
            // In the stored task, the desired state stays Running, so that a leader can tell that the task ended
            // by itself. Users see Shutdown instead.
            task.desired = DesiredState::Shutdown;
        }
        TaskSummary {
            name: task_name(self.view, &task),
            service_name: service.map_or_else(String::new, |it| it.spec.name.to_string()),
            place: task.node.map(|node| self.node_names.get(node)),
            current: service.is_some_and(|it| it.template_version == task.template_version),
            rejected_everywhere: rejected.is_some() && !given_up,
            outlook,
            note,
            task,
        }
    }

    /// A note that names the task that preempted `task`, or the node to which `task` is moving.
    fn made_room(&self, task: &Task) -> Option<String> {
        let by = match task.eviction? {
            Eviction::Preempted { by } => by,
            Eviction::Rebalanced { to, .. } => {
                return task
                    .is_active()
                    .then(|| format!("will move to {}", self.node_names.get(to)));
            }
        };
        let other = self.view.tasks.get(&by);
        let by = other.map_or_else(|| by.to_string(), |other| task_name(self.view, other));
        Some(format!("made room for {by}, which has a higher priority"))
    }
}
