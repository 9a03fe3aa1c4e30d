//! Warnings about a service's published ports.

use std::collections::BTreeMap;

use swarm_gate::networks::taken_ports_of;
use swarm_model::id::NodeId;
use swarm_model::ordering::IntoMap as _;
use swarm_model::port::{self, Port};
use swarm_model::service::{Service, ServiceSpec};
use swarm_model::view::View;

use crate::state::Api;
use crate::types::PortConflict;

/// Warnings about ports that cannot be reached as declared.
pub(crate) async fn warnings(api: &Api, spec: &ServiceSpec) -> Vec<String> {
    let template = &spec.task_template;
    if !template.runtime.program().networks.is_empty() {
        // A container in a network has its own address, where every port is available. The published ports are
        // forwarded to that address.
        return Vec::new();
    }
    if template.runtime.container().is_none() || port::translated(&template.ports).is_empty() {
        return untranslated(&template.ports, None);
    }
    untranslated(&template.ports, api.backend.port_obstacle().await)
}

/// The ports of the tasks of `service`, sorted and without duplicates. Empty unless the service lets the nodes
/// choose a port.
pub(crate) fn chosen(view: &View, service: &Service) -> Vec<Port> {
    if !service.spec.task_template.ports.iter().any(Port::is_free) {
        return Vec::new();
    }
    let tasks = view.tasks_of(service.id).filter(|task| task.holds_node());
    let ports = tasks.flat_map(|task| &task.status.ports);
    let by_place = ports.map(|port| ((port.target, port.protocol, port.published), *port));
    by_place.into_map().into_values().collect()
}

/// The nodes on which other programs occupy a port of `service`. `taken` maps each node to a text with one line
/// per occupied port.
pub(crate) fn conflicts(
    view: &View,
    service: &Service,
    taken: &BTreeMap<NodeId, String>,
) -> Vec<PortConflict> {
    let on_node = |(id, lines): (&NodeId, &String)| {
        let hostname = view.nodes.get(id).map(|node| node.description.hostname.clone());
        let conflict = |(port, program): (&str, &str)| PortConflict {
            port: port.to_owned(),
            node_hostname: hostname.clone().unwrap_or_default(),
            node_id: *id,
            program: program.to_owned(),
        };
        taken_ports_of(service, lines).map(conflict).collect::<Vec<_>>()
    };
    taken.iter().flat_map(on_node).collect()
}

/// Warnings about published ports that the node does not translate to their target ports. For such a port, the
/// program itself has to listen on the published port. `obstacle` is the reason why this node cannot translate
/// ports.
fn untranslated(ports: &[Port], obstacle: Option<String>) -> Vec<String> {
    let translated = port::translated(ports);
    let mut warnings = Vec::new();
    if let (Some(obstacle), Some(Port { published, target, .. })) = (obstacle, translated.first()) {
        let place = match *published {
            port::ANY => "the port that the node chooses".to_owned(),
            published => format!("port {published}"),
        };
        warnings.push(format!(
            "this node cannot translate published ports, because {obstacle}: on this node, the program has \
             to listen at {place}, not {target}. The port number is in $PORT and $SWARM_PORT_{target}"
        ));
    }
    let is_second = |port: &&Port| port.published != port.target && !translated.contains(port);
    warnings.extend(ports.iter().filter(is_second).map(|port| {
        let target = port.target;
        let place = if port.is_free() { "a free port".to_owned() } else { format!("port {}", port.host()) };
        format!(
            "{place} is a second port for target {target}: the program has to listen on that port itself"
        )
    }));
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_that_the_program_has_to_know_are_named() {
        let port = |text: &str| -> Port {
            let (published, target) = text.split_once(':').expect("two numbers");
            let json = format!(r#"{{"PublishedPort":{published},"TargetPort":{target}}}"#);
            serde_json::from_str(&json).expect("a port")
        };
        let check = |ports: &[&str], obstacle: Option<&str>, expect: &[&str]| {
            let ports: Vec<_> = ports.iter().map(|text| port(text)).collect();
            let found = untranslated(&ports, obstacle.map(str::to_owned));
            assert_eq!(found.len(), expect.len(), "{found:?}");
            for (found, expect) in found.iter().zip(expect) {
                assert!(found.contains(expect), "{found}");
            }
        };
        check(&["8080:80", "443:443"], None, &[]);
        check(
            &["443:443", "8080:80"],
            Some("the kernel is old"),
            &["because the kernel is old: on this node, the program"],
        );
        check(&["443:443"], Some("the kernel is old"), &[]);
        check(&["0:80"], None, &[]);
        check(
            &["0:80"],
            Some("the kernel is old"),
            &["listen at the port that the node chooses, not 80"],
        );
        check(&["8080:80", "0:80"], None, &["a free port is a second port for target 80"]);
        check(&["80:80", "8080:80"], None, &["port 8080/tcp is a second port for target 80"]);
    }
}
