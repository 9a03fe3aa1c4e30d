//! Warnings about a firewall of this node that is in the way of newly published ports. Other nodes are not asked.

use swarm_model::port::{HostPort, Port};
use swarm_model::task_template::TaskTemplate;
use swarm_network::requirements::{HostFirewall, PortFilter};

use crate::api::state::Api;

/// The warnings about the ports that `template` publishes, and `before` did not.
pub(super) async fn warnings(
    api: &Api,
    before: Option<&TaskTemplate>,
    template: &TaskTemplate,
) -> Vec<String> {
    let mut new: Vec<Port> = template.ports.clone();
    new.retain(|port| before.is_none_or(|before| !before.ports.contains(port)));
    if new.is_empty() {
        return Vec::new();
    }
    let (closed, filter) = api.backend.firewalls().await;
    if template.runtime.program().networks.is_empty() {
        return filter.and_then(|filter| in_host_network(filter, &new)).into_iter().collect();
    }
    in_networks(&closed, &swarm_network::interface(&api.backend.node_id().to_string()))
}

fn in_networks(closed: &[HostFirewall], interface: &str) -> Vec<String> {
    let closed = closed.iter().filter(|it| !it.is_opened_by_node());
    closed.map(|it| format!("on this node, {}: {}", it.effect(), it.advice(interface))).collect()
}

fn in_host_network(filter: PortFilter, ports: &[Port]) -> Option<String> {
    let fixed: Vec<HostPort> = ports.iter().filter(|it| !it.is_free()).map(Port::host).collect();
    let (name, remedy) = (filter.name(), filter.remedy(&fixed));
    (!fixed.is_empty()).then(|| {
        format!("on this node, {name} blocks the published ports unless a rule allows them: run `{remedy}`")
    })
}

#[cfg(test)]
mod tests {
    use swarm_model::port::{Protocol, PublishMode};

    use super::*;

    #[test]
    fn only_firewalls_that_the_node_does_not_open_are_named() {
        let found = in_networks(&[HostFirewall::Docker, HostFirewall::Ufw], "swarm-1");
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].contains("run `ufw route allow in on swarm-1 && "), "{found:?}");
    }

    #[test]
    fn a_fixed_port_in_the_network_of_the_host_needs_its_own_rule() {
        let (protocol, mode) = (Protocol::Tcp, PublishMode::Host);
        let ports = [0, 8090].map(|published| Port { protocol, target: 80, published, mode });
        let warning = in_host_network(PortFilter::Ufw, &ports).expect("one port is fixed");
        assert!(warning.ends_with("run `ufw allow 8090/tcp`"), "{warning}");
        assert_eq!(in_host_network(PortFilter::Ufw, &ports[..1]), None);
    }
}
