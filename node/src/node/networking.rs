//! The ports, routes and firewalls of the machines.

use std::collections::BTreeMap;

use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_control::subnets::Routes;
use swarm_gate::backend::{Networking, Traffic};
use swarm_model::id::NodeId;
use swarm_model::port::HostPort;
use swarm_net::gossip::StatusKey;

use super::Node;
use crate::network::{self, firewalls};

impl Networking for Node {
    fn port_obstacle(&self) -> BoxFuture<'_, Option<String>> {
        let runtime = self.all.worker.runtimes.find("container");
        async move { runtime?.port_obstacle().await }.boxed()
    }

    fn taken_ports(&self) -> BTreeMap<NodeId, String> {
        let mut all = self.told(StatusKey::TakenPorts);
        let own = self.core.gossip.status(self.core.id);
        let own = own.get(&StatusKey::TakenPorts);
        all.extend(own.map(|text| (self.core.id, String::from_utf8_lossy(text).into_owned())));
        all
    }

    fn first_taken_port(&self, ports: Vec<HostPort>) -> BoxFuture<'_, Option<(HostPort, String)>> {
        network::first_taken_port(&self.core, ports).boxed()
    }

    fn firewall_obstacles(&self, node: NodeId, traffic: Traffic) -> BoxFuture<'_, Vec<String>> {
        firewalls::obstacles(&self.core, node, traffic).boxed()
    }

    fn routes(&self) -> BoxFuture<'_, Routes> {
        network::routes::of_all(&self.all.worker).boxed()
    }
}
