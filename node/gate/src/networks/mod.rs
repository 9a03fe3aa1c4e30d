//! Facts about networks and ports that the APIs show and the node acts on.

pub mod ipv6;

use swarm_model::network::NetworkSpec;
use swarm_model::object::Declaration as _;
use swarm_model::service::Service;
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;

/// Whether a task publishes none of its ports. As in Docker, internal networks close the ports of a standalone
/// container, but not those of a service.
pub fn has_closed_ports(view: &View, template: &TaskTemplate) -> bool {
    template.standalone().is_some() && is_internal(view, template)
}

/// Whether tasks with this `template` have networks, and all of them are internal.
pub fn is_internal(view: &View, template: &TaskTemplate) -> bool {
    let networks = &template.runtime.program().networks;
    let spec = |id| view.objects.get(&id).and_then(|object| NetworkSpec::of(&object.spec));
    !networks.is_empty() && networks.iter().all(|it| spec(it.network).is_some_and(|it| it.internal))
}

/// The ports of `service` that are listed in `lines`, each with the program that occupies it.
pub fn taken_ports_of<'a>(
    service: &'a Service,
    lines: &'a str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let is_own = |port: &str| {
        service.spec.task_template.ports.iter().any(|own| own.host().to_string() == port)
    };
    lines.lines().filter_map(|line| line.split_once(' ')).filter(move |(port, _)| is_own(port))
}
