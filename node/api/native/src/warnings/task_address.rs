//! Warns if a program gets `{{.Task.Address}}`, but its published ports lead to another of its addresses.

use swarm_control::uses_task_address;
use swarm_gate::networks::ipv6::port_rank;
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;

/// The warning for the first published port that does not lead into the first network of `template`.
pub(super) fn warning(view: &View, template: &TaskTemplate) -> Option<String> {
    let program = template.runtime.program();
    let first = program.networks.first()?;
    let (port, target) = template.ports.iter().find_map(|port| {
        let target =
            program.networks.iter().min_by_key(|it| port_rank(view, it.network, port.protocol))?;
        (target.network != first.network).then_some((port, &target.name))
    })?;
    uses_task_address(&template.runtime).then(|| {
        format!(
            "port {}/{} leads to the task's address in network {target}, but {{{{.Task.Address}}}} is that in {}: \
             name {target} first, or listen on all addresses",
            port.target, port.protocol, first.name
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarm_model::id::ObjectId;
    use swarm_model::reference::NetworkReference;
    use swarm_model::template::stored;

    use super::*;

    #[test]
    fn a_port_that_leads_to_another_address_causes_a_warning() {
        let warned = |networks: [u128; 2], protocol: &str, address: &str| {
            let template = serde_json::from_value(json!({
                "Runtime": {"Process": {"Command": ["serve", stored(address)]}},
                "Ports": [{"TargetPort": 53, "Protocol": protocol}],
            }));
            let mut template: TaskTemplate = template.expect("a template");
            template.runtime.program_mut().networks =
                Vec::from(networks.map(|id| NetworkReference {
                    network: ObjectId::from_raw(id),
                    name: format!("n{id}"),
                    aliases: Vec::new(),
                    address: None,
                }));
            warning(&View::default(), &template)
        };
        let text = warned([2, 1], "udp", "{{.Task.Address}}:53").expect("a warning");
        assert!(text.starts_with("port 53/udp") && text.contains("name n1 first"), "{text}");
        assert_eq!(warned([1, 2], "udp", "{{.Task.Address}}:53"), None);
        assert_eq!(warned([2, 1], "tcp", "{{.Task.Address}}:53"), None);
        assert_eq!(warned([2, 1], "udp", "0.0.0.0:53"), None);
    }
}
