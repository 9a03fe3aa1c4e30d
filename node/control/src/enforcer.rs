//! Decides whether a task may stay on its node: drains, constraints that no longer hold, lost nodes.
//!
//! It only classifies one task; the orchestrator decides what follows.

use swarm_model::id::NodeId;
use swarm_model::node::{Availability, Node};
use swarm_model::restart::Reschedule;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::{Eviction, REBALANCED_WITHIN, Task};
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::Timestamp;
use swarm_model::update::UpdateState;

use crate::facts::{Facts, Host, is_current};
use crate::homes::is_at_home;

/// The relation of an active task to its node and its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stance {
    /// The task is as it should be.
    Good,
    /// The task has an older template. This includes tasks whose node is excluded only by the constraints of the
    /// new template: they keep running until the new version has proven itself.
    Outdated,
    /// The node is being drained. The task runs until its replacement does, but not longer than the deadline.
    Drained {
        /// When it is stopped in any case.
        deadline: Option<Timestamp>,
    },
    /// The node no longer meets the constraints under which the task was placed. The task runs until its
    /// replacement does, but is stopped at once if there is no node for one: a constraint is mandatory.
    Forbidden,
    /// A user asked to move the task to another node. It runs until its replacement does, and stays if the
    /// replacement does not fit there.
    Evicted {
        /// The other node.
        to: NodeId,
    },
    /// The node is lost: the task is replaced at once.
    Lost,
    /// The node is unreachable, but the slot belongs to that node.
    Held,
}

/// Classifies `task`, which must be active.
pub(crate) fn stance(facts: Facts<'_>, service: &Service, task: &Task) -> Stance {
    let node = match facts.host(task.node) {
        Host::Unplaced if is_current(task, service) => return Stance::Good,
        Host::Unplaced => return Stance::Outdated,
        Host::Gone => return Stance::Lost,
        Host::Down(_) if waits_for_its_node(facts, service, task) => return Stance::Held,
        Host::Down(_) => return Stance::Lost,
        Host::Alive(node) => node,
    };
    let excluded = !meets_constraints(service, node)
        && !is_left_behind(service, task, node)
        && !awaits_its_turn(facts, service, node);
    match node.spec.availability {
        Availability::Drain => {
            let deadline = node.drain.and_then(|drain| drain.deadline);
            let over = deadline.is_some_and(|at| at <= facts.now);
            if excluded && !over { Stance::Forbidden } else { Stance::Drained { deadline } }
        }
        Availability::Active | Availability::Pause if excluded => Stance::Forbidden,
        Availability::Active | Availability::Pause if is_current(task, service) => {
            evicted(facts, service, task).map_or(Stance::Good, |to| Stance::Evicted { to })
        }
        Availability::Active | Availability::Pause => Stance::Outdated,
    }
}

/// The node to which `task` should move at a user's request, if the task runs and the request is still valid.
/// During an update, the update places the tasks. A request that cannot be met expires after a while.
fn evicted(facts: Facts<'_>, service: &Service, task: &Task) -> Option<NodeId> {
    let (at, to) = match task.eviction? {
        Eviction::Rebalanced { at, to } => (at, to),
        Eviction::Preempted { .. } => return None,
    };
    let runs = task.status.runs();
    let updated = service.update.as_ref().is_some_and(UpdateState::is_open);
    // Another clock may have recorded the time.
    let away = facts.now.since(at).max(at.since(facts.now));
    let open = facts.view.nodes.get(&to).is_some_and(|node| node.takes_tasks());
    let may_leave = || !is_at_home(facts.view, service, task);
    (runs && !updated && open && away < REBALANCED_WITHIN && may_leave()).then_some(to)
}

/// Whether `node` meets all constraints of `service`.
pub(crate) fn meets_constraints(service: &Service, node: &Node) -> bool {
    allows(&service.template, node)
}

/// Whether `task` has another version than `service` now, and `node` is suitable for the version of the task.
pub(crate) fn is_left_behind(service: &Service, task: &Task, node: &Node) -> bool {
    !is_current(task, service) && allows(&task.template, node)
}

/// Whether `service` is considered with its template from before the update, and `node` is suitable for the new
/// one.
fn awaits_its_turn(facts: Facts<'_>, service: &Service, node: &Node) -> bool {
    let newest = facts.view.services.get(&service.id);
    newest.is_some_and(|newest| meets_constraints(newest, node))
}

fn allows(template: &TaskTemplate, node: &Node) -> bool {
    template.placement.constraints.iter().all(|constraint| constraint.allows(node))
}

/// Whether `task` waits for its silent node: its data are there, or both its own template and that of its
/// replacement have `reschedule: never`.
fn waits_for_its_node(facts: Facts<'_>, service: &Service, task: &Task) -> bool {
    if is_at_home(facts.view, service, task) {
        return true;
    }
    match task.slot {
        Slot::Node(_) | Slot::JobNode { .. } => true,
        Slot::Replica(_) | Slot::Job { .. } => {
            [&service.template, &task.template].iter().all(|template| {
                match template.restart_policy.reschedule {
                    Reschedule::Always => false,
                    Reschedule::Never => true,
                }
            })
        }
    }
}
