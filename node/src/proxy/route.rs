//! The tasks to which one socket of the proxy forwards connections, and the order in which the tasks are tried.
//! Uses no I/O.

use std::net::IpAddr;

use swarm_model::endpoint::Balance;
use swarm_model::id::{NodeId, TaskId};
use swarm_model::ordering::OrderBy as _;
use swarm_model::subnet::Subnet;
use swarm_network::loopback::hash;

/// A port of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) task: TaskId,
    pub(super) node: NodeId,
    pub(super) port: u16,
    /// Whether the task must be ready. The task's node checks the readiness, because this node's replica of the
    /// cluster's state may be out of date.
    pub(super) only_if_ready: bool,
}

/// The tasks behind a socket.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Route {
    pub(super) balance: Balance,
    pub(super) targets: Vec<Target>,
    /// Clients in these subnets are tasks. All other clients count as outside clients.
    pub(super) inside: Vec<Subnet>,
}

impl Route {
    pub(super) fn is_outside(&self, client: IpAddr) -> bool {
        !matches!(client, IpAddr::V4(ip) if self.inside.iter().any(|subnet| subnet.contains(ip)))
    }

    /// The targets in the order in which node `own` tries them for a connection from `client`. `random` is new
    /// for each connection.
    pub(super) fn order(&self, own: NodeId, client: IpAddr, random: u128) -> Vec<Target> {
        let key = match self.balance {
            Balance::Random | Balance::Near => random.to_string(),
            // All local programs connect from a loopback address, so they are balanced as one client: the node.
            Balance::Client if client.is_loopback() => own.to_string(),
            Balance::Client => client.to_string(),
        };
        let mut targets = self.targets.clone();
        // Rendezvous hashing: the order of two tasks does not depend on the other tasks.
        targets.order_by_key(|target| {
            let is_far = self.balance == Balance::Near && target.node != own;
            (is_far, hash(&format!("{key} {}", target.task)))
        });
        targets
    }
}
