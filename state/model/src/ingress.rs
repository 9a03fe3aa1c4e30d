//! Ingress: ports that every node listens on. Traffic to these ports is forwarded to containers in networks.
//!
//! A container that has an ingress port but no network joins the network [`INGRESS`]. The cluster creates this
//! network when a service needs it, unless a user has already created it.

use std::collections::BTreeMap;

use crate::id::ObjectId;
use crate::kind::network::NetworkSpec;
use crate::port::{Port, Protocol};
use crate::runtime::{NetworkReference, RuntimeSpec};
use crate::task_template::TaskTemplate;

/// The name of the network.
pub const INGRESS: &str = "ingress";
/// The id of the ingress network, if the cluster rather than a user has created the network.
pub const INGRESS_ID: ObjectId = ObjectId::from_raw(u128::from_be_bytes(*b"network: ingress"));

/// The network as the cluster creates it.
pub fn network() -> NetworkSpec {
    NetworkSpec {
        name: INGRESS.parse().expect("a valid name"),
        labels: BTreeMap::new(),
        driver: String::new(),
        subnet: None,
        internal: false,
    }
}

impl TaskTemplate {
    /// Adds the ingress network to the task's networks if the task needs that network, and removes it otherwise.
    pub(crate) fn settle_ingress(&mut self) {
        let needs_it = self.ports.iter().any(Port::is_ingress);
        let RuntimeSpec::Container(container) = &mut self.runtime else { return };
        let networks = &mut container.program.networks;
        let has_others = networks.iter().any(|it| it.name != INGRESS);
        if !needs_it || has_others || container.network.is_some() {
            networks.retain(|it| it.name != INGRESS);
        } else if networks.is_empty() {
            let (network, name) = (ObjectId::default(), INGRESS.to_owned());
            networks.push(NetworkReference { network, name, aliases: Vec::new(), address: None });
        }
    }

    /// Why the tasks cannot have this ingress port; `None` if they can.
    pub(crate) fn ingress_obstacle(&self, port: &Port) -> Option<String> {
        let Port { published, target, protocol, .. } = port;
        if port.is_free() {
            return Some(format!(
                "port {target}/{protocol} needs a published port, like {target}:{target}"
            ));
        }
        let who = match &self.runtime {
            runtime if !runtime.program().networks.is_empty() => return None,
            RuntimeSpec::Container(_) => "a container in the host network",
            RuntimeSpec::Process(_) => "a host program",
        };
        let udp = if *protocol == Protocol::Udp { ",protocol=udp" } else { "" };
        Some(format!(
            "port {published}/{protocol} can be published on all nodes only for tasks in a \
             network, not for {who}: join a network with --network, or publish the port on the \
             nodes of the tasks with mode=host,published={published},target={target}{udp}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::{ContainerSpec, Network};
    use crate::fuzz::sample;
    use crate::port::PublishMode;
    use crate::service::{ServiceMode, ServiceSpec};

    fn spec(runtime: RuntimeSpec, mode: PublishMode) -> ServiceSpec {
        let mut spec = sample::service(ServiceMode::Global {});
        let port = Port { protocol: Protocol::Udp, target: 53, published: 5353, mode };
        spec.task_template = TaskTemplate { runtime, ports: vec![port], ..TaskTemplate::default() };
        spec
    }

    fn container(networks: &[&str]) -> ContainerSpec {
        let mut container = ContainerSpec { image: "web:1".to_owned(), ..ContainerSpec::default() };
        container.program.networks = networks
            .iter()
            .map(|name| NetworkReference {
                network: ObjectId::from_raw(7),
                name: (*name).to_owned(),
                aliases: Vec::new(),
                address: None,
            })
            .collect();
        container
    }

    #[test]
    fn containers_without_a_network_join_that_of_ingress_ports() {
        let joined = |networks: &[&str], mode| {
            let spec = spec(RuntimeSpec::Container(Box::new(container(networks))), mode);
            let spec = spec.declared().expect("is valid");
            let networks = &spec.task_template.runtime.program().networks;
            networks.iter().map(|it| it.name.clone()).collect::<Vec<_>>()
        };
        let (ingress, host) = (PublishMode::Ingress, PublishMode::Host);
        assert_eq!(joined(&[], ingress), [INGRESS]);
        assert_eq!(joined(&[INGRESS], ingress), [INGRESS]);
        assert_eq!(joined(&["shop"], ingress), ["shop"]);
        assert_eq!(joined(&[INGRESS, "shop"], ingress), ["shop"], "after --network-add shop");
        assert_eq!(joined(&[INGRESS], host), [""; 0], "after --publish-rm");
    }

    #[test]
    fn programs_in_the_network_of_their_node_get_an_alternative() {
        let refused = |runtime| {
            let spec = spec(runtime, PublishMode::Ingress);
            spec.declared().expect_err("is refused").reason
        };
        let host = ContainerSpec { network: Some(Network::Host), ..container(&[]) };
        let program = crate::runtime::Program {
            command: vec!["/bin/dns".to_owned()],
            ..crate::runtime::Program::default()
        };
        for runtime in [RuntimeSpec::Container(Box::new(host)), RuntimeSpec::Process(program)] {
            let reason = refused(runtime);
            let end = "mode=host,published=5353,target=53,protocol=udp";
            assert!(reason.ends_with(end), "{reason}");
        }
    }
}
