//! Warnings about services with different names that share a DNS name. Pure.
//!
//! Aliases are not checked, because services share an alias on purpose.

use swarm_model::feature::{Feature, stems};
use swarm_model::ingress::INGRESS;
use swarm_model::service::{Service, ServiceMode, ServiceSpec};
use swarm_model::view::View;

/// A warning for each other service that shares a DNS name with `service` in one of its networks.
pub(super) fn warnings(view: &View, service: &Service) -> Vec<String> {
    let stems = stems(service.spec.name.as_str());
    let similar = view.services_with_any(stems.iter().map(|it| Feature::Stem(it)));
    let others = similar.iter().filter(|it| it.id != service.id && !it.removing);
    others.filter_map(|other| warning(&service.spec, &other.spec)).collect()
}

fn warning(own: &ServiceSpec, other: &ServiceSpec) -> Option<String> {
    let theirs = &other.task_template.runtime.program().networks;
    // The ingress network has no names.
    let mut networks =
        own.task_template.runtime.program().networks.iter().filter(|it| it.name != INGRESS);
    let shared = networks.find(|joined| theirs.iter().any(|it| it.network == joined.network))?;
    let name = claimed(own, other).or_else(|| claimed(other, own))?;
    Some(format!(
        "services {} and {} share the DNS name {name} in network {}, so connections can reach the \
         wrong service: give one of them another name",
        own.name, other.name, shared.name
    ))
}

/// The DNS name of `service`, if that name also resolves to `owner` or to its tasks.
fn claimed(owner: &ServiceSpec, service: &ServiceSpec) -> Option<String> {
    let name = service.name.as_str();
    let is_owner = |text: &str| text.eq_ignore_ascii_case(owner.name.as_str());
    let has_numbers = matches!(owner.mode, ServiceMode::Replicated { .. });
    let is_slot = name.rsplit_once('.').is_some_and(|(first, slot)| {
        has_numbers && is_owner(first) && !slot.starts_with('0') && slot.parse::<u32>().is_ok()
    });
    let is_tasks = name
        .split_once('.')
        .is_some_and(|(first, rest)| first.eq_ignore_ascii_case("tasks") && is_owner(rest));
    (is_owner(name) || is_slot || is_tasks).then(|| name.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use swarm_model::id::ObjectId;
    use swarm_model::reference::NetworkReference;
    use swarm_model::task_template::TaskTemplate;

    use super::*;

    fn spec(name: &str, (id, network): (u128, &str)) -> ServiceSpec {
        let mut template = TaskTemplate::default();
        template.runtime.program_mut().networks = vec![NetworkReference {
            network: ObjectId::from_raw(id),
            name: network.to_owned(),
            aliases: Vec::new(),
            address: None,
        }];
        ServiceSpec::new(name.parse().unwrap(), ServiceMode::Replicated { replicas: 1 }, template)
    }

    #[test]
    fn services_that_share_a_dns_name_in_a_network_get_a_warning() {
        let (shop, bank, ingress) = ((1, "shop"), (2, "bank"), (3, INGRESS));
        let api = spec("api", shop);
        for (name, shared) in [("API", "api"), ("Api.1", "api.1"), ("tasks.api", "tasks.api")] {
            let other = spec(name, shop);
            let expect = format!("share the DNS name {shared} in network shop");
            for found in [warning(&api, &other), warning(&other, &api)] {
                assert!(found.is_some_and(|it| it.contains(&expect)), "{name}");
            }
            assert_eq!(warning(&api, &spec(name, bank)), None);
            assert_eq!(warning(&spec("api", ingress), &spec(name, ingress)), None);
        }
        for name in ["api2", "api.v1", "api.0", "web.1", "tasks.web"] {
            assert_eq!(warning(&api, &spec(name, shop)), None, "{name}");
        }
    }
}
