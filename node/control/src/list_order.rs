//! Keeps the stored order of a stack service's lists, so that a file with another order replaces no tasks.
//!
//! Sorting would not do: stored specs have the order of their files, and would differ from the sorted form.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::feature::Feature;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::ordering::OrderBy as _;
use swarm_model::runtime::{NetworkReference, Program, RuntimeSpec};
use swarm_model::service::ServiceSpec;
use swarm_model::template::written;
use swarm_model::view::View;

/// Gives each list of `spec` the order that it has in `before`, if the list has the same items and their order has
/// no meaning. Only stacks are affected: in other specs, the order of ports chooses the variable `PORT`.
pub fn keep_order(view: &View, before: &ServiceSpec, spec: &mut ServiceSpec) {
    if spec.owner.stack.is_none() {
        return;
    }
    keep(&before.depends_on, &mut spec.depends_on);
    let (old, new) = (&before.task_template, &mut spec.task_template);
    keep(&old.ports, &mut new.ports);
    keep(&old.listen_addresses, &mut new.listen_addresses);
    keep(&old.placement.constraints, &mut new.placement.constraints);
    let uses_first_network = uses_task_address(&new.runtime);
    of_program(view, old.runtime.program(), new.runtime.program_mut(), uses_first_network);
    let (Some(old), RuntimeSpec::Container(new)) = (old.runtime.container(), &mut new.runtime)
    else {
        return;
    };
    keep(&old.devices, &mut new.devices);
    // The order of the addresses of one name is the order in which clients try them.
    let [old_hosts, new_hosts] = [&old.hosts, &new.hosts].map(|hosts| {
        let mut by_name = hosts.clone();
        by_name.order_by(|one, other| one.name.cmp(&other.name));
        by_name
    });
    if old_hosts == new_hosts {
        new.hosts.clone_from(&old.hosts);
    }
    if let (Some(old), Some(new)) = (&old.dns, &mut new.dns) {
        // If an option occurs twice, its last value counts.
        let names: BTreeSet<_> = new.options.iter().map(|it| it.split(':').next()).collect();
        if names.len() == new.options.len() {
            keep(&old.options, &mut new.options);
        }
    }
}

/// Whether the command or a variable has `{{.Task.Address}}`, which is the address in the first network.
pub fn uses_task_address(runtime: &RuntimeSpec) -> bool {
    let (program, container) = (runtime.program(), runtime.container());
    let entrypoint = container.and_then(|it| it.entrypoint.as_deref()).unwrap_or_default();
    let mut texts = entrypoint.iter().chain(&program.command).chain(program.env.values());
    texts.any(|text| written(text).contains("{{.Task.Address}}"))
}

fn of_program(view: &View, old: &Program, new: &mut Program, uses_first_network: bool) {
    keep(&old.groups, &mut new.groups);
    keep(&old.mounts, &mut new.mounts);
    keep(&old.configs, &mut new.configs);
    keep(&old.secrets, &mut new.secrets);
    for network in &mut new.networks {
        if let Some(old) = old.networks.iter().find(|it| it.network == network.network) {
            keep(&old.aliases, &mut network.aliases);
        }
    }
    if old.networks != new.networks
        && !uses_first_network
        && !has_ambiguous_name(view, &new.networks)
    {
        keep(&old.networks, &mut new.networks);
    }
}

/// Copies `old` to `new` if both have the same items.
fn keep<T: Clone + PartialEq>(old: &[T], new: &mut [T]) {
    let count = |list: &[T], item: &T| list.iter().filter(|it| *it == item).count();
    if old.len() == new.len() && old.iter().all(|item| count(old, item) == count(new, item)) {
        new.clone_from_slice(old);
    }
}

/// Whether a name stands for different services in two of `networks`. The first network then provides the answer.
fn has_ambiguous_name(view: &View, networks: &[NetworkReference]) -> bool {
    let mut names: BTreeMap<String, BTreeMap<ObjectId, BTreeSet<ServiceId>>> = BTreeMap::new();
    for service in view.services_with_any(networks.iter().map(|it| Feature::Uses(it.network))) {
        let joined = service.template.runtime.program().networks.iter();
        for joined in joined.filter(|it| networks.iter().any(|own| own.network == it.network)) {
            for name in joined.aliases.iter().chain([&service.spec.name]) {
                let by_network = names.entry(name.as_str().to_lowercase()).or_default();
                by_network.entry(joined.network).or_default().insert(service.id);
            }
        }
    }
    names.values().any(|by_network| by_network.values().collect::<BTreeSet<_>>().len() > 1)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_model::container::{ContainerSpec, Dns, HostEntry};
    use swarm_model::meta::{Meta, Version};
    use swarm_model::port::{Port, Protocol, PublishMode};
    use swarm_model::service::{Service, ServiceMode};
    use swarm_model::task_template::TaskTemplate;

    use super::*;

    fn joined(network: u128, aliases: &[&str]) -> NetworkReference {
        let aliases = aliases.iter().map(|it| it.parse().expect("a name")).collect();
        let (network, name) = (ObjectId::from_raw(network), format!("net{network}"));
        NetworkReference { network, name, aliases, address: None }
    }

    fn spec(name: &str, networks: Vec<NetworkReference>) -> ServiceSpec {
        let host = |name, address| HostEntry::new(name, address).expect("an address");
        let servers = vec![[10, 0, 0, 1].into(), [10, 0, 0, 2].into()];
        let container = ContainerSpec {
            program: Program {
                networks,
                groups: vec!["a".into(), "b".into()],
                ..Program::default()
            },
            hosts: vec![host("a", "10.0.0.1"), host("b", "10.0.0.2"), host("b", "10.0.0.3")],
            dns: Some(Dns { servers, ..Dns::default() }),
            ..ContainerSpec::default()
        };
        let (protocol, mode) = (Protocol::Tcp, PublishMode::Ingress);
        let template = TaskTemplate {
            runtime: RuntimeSpec::Container(Box::new(container)),
            ports: [80, 81].map(|it| Port { protocol, target: it, published: it, mode }).into(),
            ..TaskTemplate::default()
        };
        let name = name.parse().expect("a name");
        let mut spec = ServiceSpec::new(name, ServiceMode::Global {}, template);
        spec.owner.stack = Some("shop".to_owned());
        spec
    }

    fn is_unchanged(view: &View, change: fn(&mut ContainerSpec, &mut Vec<Port>)) -> bool {
        let before = spec("web", vec![joined(1, &["a", "b"]), joined(2, &[])]);
        let mut after = before.clone();
        if let RuntimeSpec::Container(container) = &mut after.task_template.runtime {
            change(container, &mut after.task_template.ports);
        }
        assert_ne!(after, before);
        keep_order(view, &before, &mut after);
        after == before
    }

    #[test]
    fn the_order_of_networks_counts_for_a_program_that_gets_its_address() {
        let [before, mut after] = [[1, 2], [2, 1]].map(|ids| {
            let mut spec = spec("web", ids.map(|it| joined(it, &[])).into());
            let address = swarm_model::template::stored("{{.Task.Address}}");
            spec.task_template.runtime.program_mut().command.push(address);
            spec
        });
        keep_order(&View::default(), &before, &mut after);
        assert_eq!(after.task_template.runtime.program().networks[0].name, "net2");
    }

    #[test]
    fn another_order_is_a_change_only_where_it_has_a_meaning() {
        let view = &View::default();
        assert!(is_unchanged(view, |_, ports| ports.reverse()));
        assert!(is_unchanged(view, |it, _| it.program.groups.reverse()));
        assert!(is_unchanged(view, |it, _| it.hosts.rotate_left(1)));
        assert!(is_unchanged(view, |it, _| {
            it.program.networks[0].aliases.reverse();
            it.program.networks.reverse();
        }));
        assert!(!is_unchanged(view, |_, ports| ports[0] = ports[1]));
        assert!(!is_unchanged(view, |it, _| it.hosts.reverse()));
        assert!(!is_unchanged(view, |it, _| it.dns.get_or_insert_default().servers.reverse()));
    }

    #[test]
    fn the_order_of_networks_counts_if_it_chooses_between_services() {
        let mut view = View::default();
        let add = |view: &mut View, id: u128, networks| {
            let spec = spec(&format!("s{id}"), networks);
            view.put_service(Service {
                id: ServiceId::from_raw(id),
                meta: Meta::default(),
                template: Arc::new(spec.task_template.clone()),
                spec: Arc::new(spec),
                previous_spec: None,
                template_version: Version(1),
                removing: false,
                update: None,
                schedule: None,
                scaling: None,
                created_by: None,
            });
        };
        add(&mut view, 1, vec![joined(1, &["db"]), joined(2, &["db", "cache"])]);
        assert!(is_unchanged(&view, |it, _| it.program.networks.reverse()));
        add(&mut view, 2, vec![joined(1, &["cache"])]);
        assert!(!is_unchanged(&view, |it, _| it.program.networks.reverse()));
    }
}
