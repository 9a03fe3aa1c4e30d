//! Decides whether a node may connect to a port of a task on this node. Pure.
//!
//! The decision uses only the caller's certificate and this node's own state. A request names a task, never an
//! address, so the caller cannot reach other programs of the machine.

use std::net::Ipv4Addr;

use swarm_control::rootless;
use swarm_model::address::Holder;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::ingress::INGRESS;
use swarm_model::port::Protocol;
use swarm_model::task::TaskStatus;
use swarm_model::task_state::DesiredState;
use swarm_model::view::View;

use super::wire::Ask;
use crate::network::addresses;

/// Why a connection is not allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Denial {
    #[error("the task does not run in a network on this node")]
    NoSuchTask,
    #[error("the service does not declare the port")]
    Undeclared,
    #[error("the port is not published, and the caller has no task in a network of the task")]
    Outsider,
}

/// Checks a request that node `caller` has sent to node `own`. Returns the task's address in one of the networks
/// through which the caller may reach the task.
pub(super) fn check(
    view: &View,
    own: NodeId,
    caller: NodeId,
    ask: Ask,
) -> Result<Ipv4Addr, Denial> {
    let task = view.tasks.get(&ask.task).filter(|it| it.node == Some(own) && it.holds_node());
    let task = task.ok_or(Denial::NoSuchTask)?;
    let (_, first) = addresses(view, task).next().ok_or(Denial::NoSuchTask)?;
    if !rootless::task_ports(view, task).contains(&ask.port) {
        return Err(Denial::Undeclared);
    }
    if !view.nodes.contains_key(&caller) {
        return Err(Denial::Outsider);
    }
    let is_isolated =
        |id: ObjectId| view.objects.get(&id).is_some_and(|it| it.spec.name().as_str() == INGRESS);
    let has_caller = |network| {
        let mut tasks = view.tasks_on(caller).filter(|it| it.holds_node());
        tasks.any(|it| view.addresses.contains_key(&(network, Holder::Task(it.id))))
    };
    let shared = addresses(view, task).find(|(id, _)| !is_isolated(*id) && has_caller(*id));
    let is_published = task.ports().iter().any(|port| {
        (port.protocol, port.target) == (Protocol::Tcp, ask.port)
            && (port.is_ingress() || caller == own)
    });
    shared.map(|(_, address)| address).or(is_published.then_some(first)).ok_or(Denial::Outsider)
}

/// Whether the task in `ask` accepts the connection now. `newest` is the local agent's status of the task. This
/// status is preferred to the replica's, because it is current even if the cluster has no leader. In particular,
/// the agent marks a task as not ready before it sends the stop signal.
pub(super) fn is_welcome(view: &View, ask: Ask, newest: Option<&TaskStatus>) -> bool {
    view.tasks.get(&ask.task).is_some_and(|task| {
        let is_ready = newest.unwrap_or(&task.status).is_ready();
        !ask.only_if_ready || (is_ready && task.desired == DesiredState::Running)
    })
}
