//! The wait for tasks that a user has removed, by scaling their service down or by removing the service.

use std::collections::BTreeSet;

use swarm_model::id::ServiceId;
use swarm_model::node::Reachability;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::view::View;

use super::report::{Cause, Ending, Phase, Progress, Reason};
use crate::node_names::NodeNames;

/// Reports the removal of the service `id`. The removal is done when the service is gone, or when its last tasks
/// are on nodes that are down.
pub fn removal(view: &View, id: ServiceId) -> Progress {
    let mut progress = Progress::new(Phase::Ended(Ending::Removed), "removed".to_owned());
    let Some(service) = view.services.get(&id) else { return progress };
    await_stops(view, service, &mut progress);
    if progress.reasons.is_empty() && progress.phase != Phase::Starting {
        let message = format!("service {} is being removed", service.spec.name);
        return Progress::new(Phase::Starting, message);
    }
    progress
}

/// Turns the success in `progress` back into a wait while removed tasks of `service` may still run. A task on a
/// node that is down cannot be stopped, so it is reported instead.
pub(super) fn await_stops(view: &View, service: &Service, progress: &mut Progress) {
    // The leader may not have marked the tasks yet.
    let needs_none =
        service.removing || service.spec.mode == (ServiceMode::Replicated { replicas: 0 });
    let stops =
        |task: &Task| task.holds_node() && (needs_none || task.desired == DesiredState::Remove);
    let (mut stopping, mut down) = (0_usize, BTreeSet::new());
    let tasks = view.tasks_of(service.id).filter(|task| stops(task));
    for node in tasks.filter_map(|task| view.nodes.get(&task.node?)) {
        if node.status.reachability == Reachability::Down {
            down.insert(node.id);
        } else {
            stopping += 1;
        }
    }
    let name = &service.spec.name;
    if stopping > 0 {
        progress.phase = Phase::Starting;
        progress.message = match stopping {
            1 => format!("1 task of {name} is stopping"),
            count => format!("{count} tasks of {name} are stopping"),
        };
    } else if !down.is_empty() {
        let names = NodeNames::of(view);
        progress.reasons.extend(down.into_iter().map(|node| Reason {
            cause: Cause::NodeDown,
            task: None,
            text: format!(
                "tasks of {name} may still run on {}, which is down: they stop when the node returns",
                names.get(node)
            ),
            last_line: None,
        }));
    }
}
