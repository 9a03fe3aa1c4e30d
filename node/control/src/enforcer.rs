//! Decides whether a task may stay on its node: drains, constraints that no longer hold, taints, lost nodes.
//!
//! This module only classifies one task. The orchestrator decides what to do with the task.

use swarm_model::id::NodeId;
use swarm_model::node::{Availability, Node};
use swarm_model::service::Service;
use swarm_model::taint::Effect;
use swarm_model::task::{Eviction, REBALANCED_WITHIN, Task};
use swarm_model::task_state::DesiredState;
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::Timestamp;
use swarm_model::update::UpdateState;
use swarm_model::view::View;

use crate::anchoring::{self, is_at_home};
use crate::round_context::{Host, RoundContext, is_current};
use crate::taints;

/// The relation of an active task to its node and its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stance {
    /// The task is as it should be.
    Good,
    /// The task has an older template. A task is also `Outdated`, rather than `Forbidden`, if its node meets the
    /// old constraints but not the new constraints. Such a task keeps running until its replacement has shown that
    /// the new version works.
    Outdated,
    /// The node is being drained. The task runs until its replacement is running, but not past the deadline.
    Drained {
        /// The latest time at which the task is stopped.
        deadline: Option<Timestamp>,
    },
    /// The node no longer meets the constraints that the task was placed with. The task runs until its replacement
    /// is running. If no node can take the replacement, the task is stopped immediately, because constraints are
    /// mandatory. A `NoExecute` taint counts as a constraint.
    Forbidden,
    /// A user asked to move the task to another node. The task runs until its replacement is running. If the
    /// replacement does not fit on that node, the task stays where it is.
    Evicted {
        /// The other node.
        to: NodeId,
    },
    /// The node is lost: the task is replaced at once. If the node is only down, a running task is stopped once
    /// its replacement runs.
    Lost,
    /// The node is unreachable, but the task waits for it and is not replaced: see [`anchoring::wait`].
    Held,
}

/// Classifies `task`, which must be active.
pub(crate) fn stance(facts: RoundContext<'_>, service: &Service, task: &Task) -> Stance {
    let node = match facts.host(task.node) {
        Host::Unplaced if is_current(task, service) => return Stance::Good,
        Host::Unplaced => return Stance::Outdated,
        Host::Gone => return Stance::Lost,
        Host::Down(_) if is_staged(task) => return Stance::Lost,
        Host::Down(_) if anchoring::wait(facts, service, task).is_some() => return Stance::Held,
        Host::Down(_) => return Stance::Lost,
        Host::Alive(node) => node,
    };
    let may_stay = task.template.placement.only_at_start
        && taints::effect(service, &task.template, node) != Some(Effect::NoExecute);
    let excluded = !may_stay
        && !meets_constraints(service, node)
        && !is_left_behind(service, task, node)
        && !awaits_its_turn(facts, service, node);
    let deadline = node.drain.and_then(|drain| drain.deadline);
    let over = deadline.is_some_and(|at| at <= facts.now);
    let availability = match node.spec.availability {
        // No other node can take the task, so only the drain's deadline stops it.
        Availability::Drain if !over && is_at_home(facts.view, service, task) => {
            Availability::Pause
        }
        other @ (Availability::Active | Availability::Pause | Availability::Drain) => other,
    };
    match availability {
        Availability::Drain => {
            if excluded && !over {
                Stance::Forbidden
            } else {
                Stance::Drained { deadline }
            }
        }
        Availability::Active | Availability::Pause if excluded => Stance::Forbidden,
        Availability::Active | Availability::Pause if is_current(task, service) => {
            evicted(facts, service, task).map_or(Stance::Good, |to| Stance::Evicted { to })
        }
        Availability::Active | Availability::Pause => Stance::Outdated,
    }
}

/// If a user asked to move `task`, returns the destination node. `None` unless the task is running and the request
/// is still valid. Requests are ignored during an update, because the update places the tasks. A request that
/// cannot be met expires after a while.
fn evicted(facts: RoundContext<'_>, service: &Service, task: &Task) -> Option<NodeId> {
    let (at, to) = match task.eviction? {
        Eviction::Rebalanced { at, to } => (at, to),
        Eviction::Preempted { .. } => return None,
    };
    let runs = task.status.runs();
    let updated = service.update.as_ref().is_some_and(UpdateState::is_open);
    // The request's time may have been recorded with a different clock, so it may even be in the future.
    let away = facts.now.since(at).max(at.since(facts.now));
    let open = facts.view.nodes.get(&to).is_some_and(|node| takes(facts.view, service, node));
    let may_leave = || !is_at_home(facts.view, service, task);
    (runs && !updated && open && away < REBALANCED_WITHIN && may_leave()).then_some(to)
}

/// Whether `node` accepts new tasks, and its taints allow the tasks of `service`.
pub(crate) fn takes(view: &View, service: &Service, node: &Node) -> bool {
    (node.takes_tasks() || service.overrides_pause(node)) && taints::admits(view, service, node)
}

/// Whether `node` meets all constraints of `service`, and has no `NoExecute` taint that applies to the service.
pub(crate) fn meets_constraints(service: &Service, node: &Node) -> bool {
    allows(service, &service.template, node)
}

/// Whether `task` has a different version than `service`, and `node` is still suitable for the task's version.
pub(crate) fn is_left_behind(service: &Service, task: &Task, node: &Node) -> bool {
    !is_current(task, service) && allows(service, &task.template, node)
}

/// Whether `node` is suitable for the service's new template. The new template is read from the view, because
/// `service` may have the old one: for a slot that an update has not reached yet, the caller passes a copy of the
/// service from before the update.
fn awaits_its_turn(facts: RoundContext<'_>, service: &Service, node: &Node) -> bool {
    let newest = facts.view.services.get(&service.id);
    newest.is_some_and(|newest| meets_constraints(newest, node))
}

fn allows(service: &Service, template: &TaskTemplate, node: &Node) -> bool {
    template.placement.constraints.iter().all(|constraint| constraint.allows(node))
        && taints::effect(service, template, node) != Some(Effect::NoExecute)
}

/// Whether `task` is only prepared until its predecessor has ended: see `orchestrator::handover`.
pub(crate) fn is_staged(task: &Task) -> bool {
    task.desired == DesiredState::Ready && task.not_before.is_none()
}
