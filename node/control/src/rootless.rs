//! Which nodes and tasks use the proxy, and which ports it forwards. Pure.
//!
//! On nodes without root, the proxy forwards traffic in place of the kernel. The kernel can forward all ports of
//! an address, but the proxy needs a socket for each port, so services must declare their ports.

use std::collections::BTreeSet;

use swarm_model::node::Node;
use swarm_model::port::Protocol;
use swarm_model::released_labels::PORTS_LABEL;
use swarm_model::service::{Service, ServiceSpec};
use swarm_model::task::Task;
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;

pub use swarm_model::node::ROOTLESS_LABEL;

/// Maximum number of ports in [`PORTS_LABEL`].
const LABEL_PORTS_MAX: usize = 64;
/// Opening a port below this one usually needs root.
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

/// Whether `node` runs tasks without root.
pub fn is_rootless(node: &Node) -> bool {
    !node.is_witness()
        && node.description.labels.get(ROOTLESS_LABEL).is_some_and(|value| value == "true")
}

/// Whether the tasks of `service` are containers, and the daemon of `node` does not run as root.
pub(crate) fn lacks_root(service: &Service, node: &Node) -> bool {
    service.template.runtime.container().is_some() && is_rootless(node)
}

/// Whether the containers of `service` stay away from nodes without root, because a node with root meets their
/// constraints. Otherwise a node rejects them, so that the waiting command fails at once and says why.
pub(crate) fn has_node_with_root(view: &View, service: &Service) -> bool {
    let rules = &service.template.placement.constraints;
    let is_able = |node: &Node| {
        !node.is_witness() && !is_rootless(node) && rules.iter().all(|rule| rule.allows(node))
    };
    service.template.standalone().is_none() && view.nodes.values().any(|node| is_able(node))
}

/// Whether `task` is a host program on a node without root. Such a task can only be reached through the proxy.
pub fn is_proxied(view: &View, task: &Task) -> bool {
    let node = task.node.and_then(|node| view.nodes.get(&node));
    node.is_some_and(|node| is_rootless(node)) && task.template.runtime.container().is_none()
}

/// The ports in [`PORTS_LABEL`]; `None` if the label is invalid.
fn labelled(spec: &ServiceSpec) -> Option<BTreeSet<u16>> {
    let Some(list) = &spec.proxy_ports else { return Some(BTreeSet::new()) };
    let ports = list.numbers()?;
    (ports.len() <= LABEL_PORTS_MAX).then_some(ports)
}

/// The ports that `service` declares for tasks with this `template`.
pub fn ports(service: &Service, template: &TaskTemplate) -> BTreeSet<u16> {
    let published = template.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
    let labelled = labelled(&service.spec).unwrap_or_default();
    published.map(|port| port.target).chain(labelled).collect()
}

/// The declared ports of a task.
pub fn task_ports(view: &View, task: &Task) -> BTreeSet<u16> {
    let service = view.services.get(&task.service);
    service.map(|service| ports(service, &task.template)).unwrap_or_default()
}

/// Why a host program that is attached to networks cannot run on a node without root; `None` if it can.
pub fn obstacle(template: &TaskTemplate) -> Option<String> {
    let fix = format!("place the task elsewhere with engine.labels.{ROOTLESS_LABEL}!=true");
    if template.runtime.has_own_network() {
        return Some(format!(
            "a node without root cannot combine networks with --isolate net: {fix}"
        ));
    }
    let udp = template.ports.iter().find(|port| port.protocol == Protocol::Udp)?;
    Some(format!("a node without root cannot forward port {}/udp in a network: {fix}", udp.target))
}

/// Warnings about an invalid label, and about published ports that nodes without root cannot serve.
pub fn warnings(view: &View, spec: &ServiceSpec) -> Vec<String> {
    let mut warnings = Vec::new();
    if labelled(spec).is_none() {
        warnings.push(format!(
            "the label {PORTS_LABEL} is ignored: give up to {LABEL_PORTS_MAX} TCP ports, like 9000,9001"
        ));
    }
    let Some(node) = view.nodes.values().find(|node| is_rootless(node)) else { return warnings };
    let hostname = &node.description.hostname;
    for port in spec.task_template.ports.iter().filter(|port| port.is_ingress()) {
        let limit = match port.protocol {
            Protocol::Udp => "does not answer at",
            Protocol::Tcp if port.published < FIRST_UNPRIVILEGED_PORT => {
                "may not be allowed to open"
            }
            Protocol::Tcp => continue,
        };
        warnings.push(format!("{hostname} runs without root, and {limit} port {}", port.host()));
    }
    warnings
}
