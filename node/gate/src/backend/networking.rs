//! The ports, routes and firewalls of the machines.

use std::collections::BTreeMap;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use swarm_control::subnets::Routes;
use swarm_model::id::NodeId;
use swarm_model::port::{HostPort, Port};

/// The ports, routes and firewalls of the machines.
pub trait Networking: Send + Sync {
    /// The nodes on which other programs occupy published ports, as far as this node knows. Each node's text has
    /// one line per port.
    fn taken_ports(&self) -> BTreeMap<NodeId, String> {
        BTreeMap::new()
    }

    /// The first of `ports` that this node cannot publish because another program listens on it, with the name of
    /// that program.
    fn first_taken_port(&self, ports: Vec<HostPort>) -> BoxFuture<'_, Option<(HostPort, String)>>;

    /// The routes of the nodes that respond, including this one. The call takes at most about a second.
    fn routes(&self) -> BoxFuture<'_, Routes>;

    /// The reason why this node cannot translate published ports to the ports on which programs listen; `None` if
    /// translation works.
    fn port_obstacle(&self) -> BoxFuture<'_, Option<String>> {
        async { None }.boxed()
    }

    /// The firewalls of `node` that stop `traffic`, each as a sentence of the form `effect: remedy`.
    fn firewall_obstacles(&self, _node: NodeId, _traffic: Traffic) -> BoxFuture<'_, Vec<String>> {
        async { Vec::new() }.boxed()
    }
}

/// The traffic that has to pass.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Traffic {
    /// That of containers in networks.
    Networks,
    /// That to these ports of tasks in the host's network.
    Host(Vec<Port>),
}
