//! Counts a service's tasks by state. A slot counts once, even if it has several tasks right now.

use std::collections::BTreeSet;

use swarm_model::id::NodeId;
use swarm_model::node::{Availability, Node, Reachability};
use swarm_model::service::{Service, ServiceMode};
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::update::UpdateState;
use swarm_model::view::View;

use crate::enforcer::meets_constraints;
use crate::taints;

/// The number of a service's tasks by state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    /// Running tasks on nodes that are not down.
    pub running: u32,
    /// Desired tasks.
    pub desired: u32,
    /// Running tasks with the current template.
    pub updated: u32,
    /// For a job: the slots that have succeeded in its current run (see [`View::current_run`]).
    pub completed: u32,
}

/// Counts the tasks of `service`.
pub fn counts(view: &View, service: &Service) -> Counts {
    let wanted = |task: &&&Task| task.desired <= DesiredState::Running;
    let tasks: Vec<&Task> = view.tasks_of(service.id).map(AsRef::as_ref).collect();
    let reachable = |task: &&&Task| {
        let node = task.node.and_then(|id| view.nodes.get(&id));
        node.is_some_and(|node| node.status.reachability != Reachability::Down)
    };
    let running = |task: &&&Task| task.status.runs();
    let current = |task: &&&Task| task.template_version == service.template_version;
    let runs = || tasks.iter().filter(wanted).filter(running).filter(reachable);
    let run = view.current_run(service.id);
    Counts {
        running: slots(runs()),
        desired: match service.spec.mode {
            ServiceMode::Replicated { replicas } => replicas,
            ServiceMode::Global {} => eligible(view, service, &tasks),
            ServiceMode::ReplicatedJob { completions, .. } => {
                run.map_or(completions, |run| run.completions)
            }
            ServiceMode::GlobalJob {} => run.map_or(0, |run| run.completions),
        },
        updated: slots(runs().filter(current)),
        completed: run.map_or(0, |run| run.succeeded.count()),
    }
}

fn slots<'a>(tasks: impl Iterator<Item = &'a &'a Task>) -> u32 {
    let slots: BTreeSet<Slot> = tasks.map(|task| task.slot).collect();
    u32::try_from(slots.len()).unwrap_or(u32::MAX)
}

/// Number of nodes on which a global service needs a task.
fn eligible(view: &View, service: &Service, tasks: &[&Task]) -> u32 {
    let placed: BTreeSet<NodeId> =
        tasks.iter().filter(|task| task.is_active()).filter_map(|task| task.node).collect();
    let updated = service.update.as_ref().is_some_and(UpdateState::is_open);
    let wants = |node: &&std::sync::Arc<Node>| {
        let open = match node.spec.availability {
            Availability::Active => {
                taints::admits(view, service, node) || placed.contains(&node.id)
            }
            // A paused node keeps its task.
            Availability::Pause => {
                placed.contains(&node.id) || crate::enforcer::takes(view, service, node)
            }
            Availability::Drain => false,
        };
        // If an update excludes a node, the node keeps its task until the update is complete.
        let wanted = updated && placed.contains(&node.id) || meets_constraints(service, node);
        open && node.status.reachability != Reachability::Down && wanted
    };
    u32::try_from(view.nodes.values().filter(wants).count()).unwrap_or(u32::MAX)
}
