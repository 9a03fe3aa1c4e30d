//! Orders the changes of declared services. The order matters, because the cluster checks each change against the
//! result of the earlier ones.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::name::Name;
use swarm_model::ordering::IntoMap as _;
use swarm_model::service::ServiceSpec;
use swarm_model::view::View;

/// Sorts the services, so that each one comes after its direct and indirect dependencies. If the services are
/// updated in this order, no dependency cycle arises between two updates, even if the declaration reverses a
/// dependency.
pub(crate) fn in_order<'a>(view: &'a View, services: &'a [ServiceSpec]) -> Vec<&'a ServiceSpec> {
    let by_name: BTreeMap<&Name, &ServiceSpec> =
        services.iter().map(|spec| (&spec.name, spec)).into_map();
    let dependencies = |name: &Name| match by_name.get(name) {
        Some(spec) => Some(&spec.depends_on),
        None => view.service_named(name).map(|service| &service.spec.depends_on),
    };
    let (mut seen, mut ordered) = (BTreeSet::new(), Vec::new());
    for spec in services {
        // The path of the depth-first search. Each entry has a service's name and the number of its dependencies
        // visited so far.
        let mut way = vec![(&spec.name, 0)];
        while let Some((name, at)) = way.pop() {
            if at == 0 && !seen.insert(name) {
                continue;
            }
            match dependencies(name).and_then(|names| names.get(at)) {
                Some(next) => way.extend([(name, at + 1), (next, 0)]),
                None => ordered.extend(by_name.get(name).copied()),
            }
        }
    }
    ordered
}

/// Moves each service behind the services that publish one of its ports now, so that a port is released before it
/// is taken. A service also moves back if its change would close a dependency cycle with a service that was moved.
/// The order stays the same otherwise. No order works for a swap of ports, which needs `Amend::ReleasePorts`.
pub(crate) fn after_port_owners<'a>(
    view: &View,
    services: Vec<&'a ServiceSpec>,
) -> Vec<&'a ServiceSpec> {
    let existing: Vec<_> = services.iter().filter_map(|it| view.service_declared_as(it)).collect();
    let mut left = Vec::new();
    for spec in services {
        let mut owners = BTreeSet::new();
        for other in existing.iter().filter(|other| other.spec.name != spec.name) {
            let taken = &other.spec.task_template.ports;
            if spec.task_template.ports.iter().any(|port| taken.iter().any(|it| port.excludes(it)))
            {
                owners.insert(&other.spec.name);
            }
        }
        left.push((spec, owners));
    }
    let (mut ordered, mut changed) = (Vec::new(), BTreeMap::new());
    while !left.is_empty() {
        let next = left
            .iter()
            .position(|(spec, owners)| owners.is_empty() && !closes_cycle(view, &changed, spec))
            .unwrap_or(0);
        let (spec, _) = left.remove(next);
        for (_, owners) in &mut left {
            owners.remove(&spec.name);
        }
        changed.insert(&spec.name, spec);
        ordered.push(spec);
    }
    ordered
}

/// Whether `spec` depends on itself, directly or indirectly, once the specs in `changed` are applied.
fn closes_cycle(view: &View, changed: &BTreeMap<&Name, &ServiceSpec>, spec: &ServiceSpec) -> bool {
    let mut seen = BTreeSet::new();
    let mut open: Vec<&Name> = spec.depends_on.iter().collect();
    while let Some(name) = open.pop() {
        if *name == spec.name {
            return true;
        }
        if !seen.insert(name) {
            continue;
        }
        if let Some(other) = changed.get(name) {
            open.extend(&other.depends_on);
        } else if let Some(service) = view.service_named(name) {
            open.extend(&service.spec.depends_on);
        }
    }
    false
}
