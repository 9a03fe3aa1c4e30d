//! The parts of the state that apply to a request although its caller may not see them. Each excerpt has only
//! what its question needs.

use std::sync::Arc;

use swarm_access::Action;
use swarm_access::resources::{GET, LIST, SERVICES};
use swarm_model::id::ServiceId;
use swarm_model::object::Object;
use swarm_model::view::View;

use crate::pass::Pass;

impl Pass {
    /// A view with only the definitions of custom kinds. As in Kubernetes, every caller learns which kinds exist.
    pub fn definitions(&self) -> View {
        resources(&self.gate.backend.view(), &["CustomResourceDefinition"])
    }

    /// A view with only [`Self::access`], and the Kubernetes objects from which its entries were made.
    pub fn access_sources(&self) -> View {
        let whole = self.gate.backend.view();
        let kinds = ["Role", "ClusterRole", "RoleBinding", "ClusterRoleBinding"];
        View { access: whole.access.clone(), ..resources(&whole, &kinds) }
    }

    /// A view with only the Kubernetes objects with `link` that the caller may not read, in the namespaces whose
    /// services the caller may list.
    pub fn unreadable_resources(&self, link: &str) -> View {
        let (whole, mut view) = (self.gate.backend.view(), View::default());
        let home = self.selection().namespace().unwrap_or_default();
        for record in whole.resources.linked(link) {
            let key = &record.spec.key;
            let namespace = key.namespace.parse().unwrap_or_else(|_none| home.clone());
            if !self.rights().allows(&Action::on_key(GET, key))
                && self.rights().allows(&Action::new(LIST, SERVICES, Some(&namespace)))
            {
                view.resources.put(record.clone());
            }
        }
        view
    }

    /// The networks that a visible service has joined. A grant in one namespace does not show that of all pods.
    pub fn networks_of(&self, id: ServiceId) -> Vec<Arc<Object>> {
        let (own, whole) = (self.view(), self.gate.backend.view());
        let Some(service) = own.services.get(&id) else { return Vec::new() };
        let joined = service.spec.task_template.runtime.program().networks.iter();
        joined.filter_map(|it| whole.objects.get(&it.network).cloned()).collect()
    }
}

fn resources(whole: &View, kinds: &[&str]) -> View {
    let mut view = View::default();
    for record in kinds.iter().flat_map(|kind| whole.resources.of_kind(kind, None)) {
        view.resources.put(record.clone());
    }
    view
}
