//! Finds the firewalls that are in the way of a node's published ports: both ends of [`Method::Firewalls`].

use std::time::Duration;

use bytes::Bytes;
use swarm_gate::backend::Traffic;
use swarm_model::id::NodeId;
use swarm_model::port::{HostPort, Port};
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_network::requirements::{HostFirewall, PortFilter, closed_firewalls};

use crate::core::Core;

/// How long a node waits for another one.
const PATIENCE: Duration = Duration::from_secs(1);
/// The number and the length of the sentences that are taken from another node.
const ANSWER_MAX: (usize, usize) = (4, 1000);

/// A sentence of the form `effect: remedy` for each firewall of `node` that stops `traffic`. Empty if the node
/// does not answer.
pub(crate) async fn obstacles(core: &Core, node: NodeId, traffic: Traffic) -> Vec<String> {
    if node == core.id {
        let interface = swarm_network::interface(&node.to_string());
        let read = move || match traffic {
            Traffic::Networks => {
                in_networks(&closed_firewalls(&interface).unwrap_or_default(), &interface)
            }
            Traffic::Host(ports) => {
                Vec::from_iter(PortFilter::here().and_then(|it| in_host_network(it, &ports)))
            }
        };
        return core.work.run(read).await;
    }
    let deadline = core.consensus.timing().stretch(PATIENCE);
    let answer = core.transport.call(node, Method::Firewalls, frame::encode(&traffic), deadline);
    let texts: Vec<String> =
        answer.await.ok().and_then(|it| frame::decode(&it).ok()).unwrap_or_default();
    let plain =
        |text: &String| text.chars().filter(|it| !it.is_control()).take(ANSWER_MAX.1).collect();
    texts.iter().take(ANSWER_MAX.0).map(plain).collect()
}

/// Answers another node.
pub(crate) async fn serve(core: &Core, body: &Bytes) -> Result<Bytes, Refusal> {
    let traffic = frame::decode(body)
        .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))?;
    Ok(frame::encode(&obstacles(core, core.id, traffic).await))
}

fn in_networks(closed: &[HostFirewall], interface: &str) -> Vec<String> {
    let closed = closed.iter().filter(|it| !it.is_opened_by_node());
    closed.map(|it| format!("{}: {}", it.effect(), it.advice(interface))).collect()
}

fn in_host_network(filter: PortFilter, ports: &[Port]) -> Option<String> {
    let fixed: Vec<HostPort> = ports.iter().filter(|it| !it.is_free()).map(Port::host).collect();
    let (name, remedy) = (filter.name(), filter.remedy(&fixed));
    (!fixed.is_empty()).then(|| {
        format!("{name} blocks the published ports unless a rule allows them: run `{remedy}`")
    })
}

/// The request, for the fuzz driver.
#[cfg(any(test, feature = "testing"))]
pub(crate) const FUZZ: swarm_model::fuzz::Target = swarm_model::fuzz::Target::new(
    "node.firewalls-ask",
    swarm_net::fuzz::message::<Traffic>,
    || vec![frame::encode(&Traffic::Networks).to_vec()],
);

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
