//! Adds a network to the template of a container, or removes one. Pure.

use serde_json::json;
use swarm_control::standalone_addresses;
use swarm_model::container::Network;
use swarm_model::id::ObjectId;
use swarm_model::port::Port;
use swarm_model::runtime::{NetworkReference, RuntimeSpec};
use swarm_model::task_template::TaskTemplate;

/// The annotation that holds the published ports of a container while the container has no network. The cluster
/// refuses a template that has ports but no network.
const SAVED_PORTS: &str = "swarm.saved-ports";

/// Removes the container from `network`. If that was its last network, saves its published ports for [`join`].
pub(super) fn leave(template: &mut TaskTemplate, network: ObjectId) {
    standalone_addresses::assign(template, network, None);
    let RuntimeSpec::Container(container) = &mut template.runtime else { return };
    container.program.networks.retain(|it| it.network != network);
    if !container.program.networks.is_empty() {
        return;
    }
    // A container without networks must not fall back to the network of its node.
    container.network = Some(Network::None);
    let ports = std::mem::take(&mut template.ports);
    if !ports.is_empty() {
        let annotations = &mut container.standalone.get_or_insert_default().annotations;
        annotations.insert(SAVED_PORTS.to_owned(), json!(ports).to_string());
    }
}

/// Adds the container to a network, or replaces its settings in that network. Restores the saved ports.
pub(super) fn join(template: &mut TaskTemplate, member: NetworkReference) {
    standalone_addresses::assign(template, member.network, None);
    let RuntimeSpec::Container(container) = &mut template.runtime else { return };
    container.program.networks.retain(|it| it.network != member.network);
    container.program.networks.push(member);
    container.network = None;
    let saved = container.standalone.as_mut().and_then(|it| it.annotations.remove(SAVED_PORTS));
    if let Some(ports) = saved.and_then(|text| serde_json::from_str::<Vec<Port>>(&text).ok()) {
        template.ports = ports;
    }
}
