//! Chooses the resources and services that a snapshot holds, so that a request for one object reads little else.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::Method;
use swarm_kube::WORKLOADS;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::view::View;

use crate::resource::Target;

/// A part of a view.
#[derive(Default)]
pub(crate) struct Excerpt {
    pub(crate) resources: BTreeMap<ObjectId, Arc<Resource>>,
    pub(crate) services: BTreeSet<ServiceId>,
}

impl Excerpt {
    pub(crate) fn all(view: &View) -> Self {
        Self {
            resources: view.resources.all().values().map(|it| (it.id, it.clone())).collect(),
            services: view.services.keys().copied().collect(),
        }
    }

    /// What a request needs for one object; `None` if that is not known without looking at all objects.
    pub(crate) fn about(view: &View, method: &Method, target: &Target) -> Option<Self> {
        let (key, kind) = (target.key(), target.resource.kind);
        let holds_data = matches!(kind, "Namespace" | "PersistentVolumeClaim");
        let may_be_derived = (holds_data || matches!(kind, "Pod" | "Job" | "ReplicaSet"))
            && view.resources.get(&key).is_none();
        if target.resource.is_derived()
            || may_be_derived && method != Method::POST
            || holds_data && method == Method::DELETE
        {
            return None;
        }
        let mut excerpt = Self::default();
        swarm_kube::targets(view, &key).iter().chain([&key]).for_each(|it| excerpt.add(view, it));
        // A new object must not take the name of a derived one. That name has its workload's name between dashes.
        let dashes = || key.name.match_indices('-').map(|(at, _)| at).filter(|_| may_be_derived);
        let last = dashes().next_back();
        let middles = dashes().filter_map(|at| key.name.get(at + 1..last?));
        for name in dashes().map(|at| &key.name[..at]).chain(middles) {
            WORKLOADS
                .iter()
                .for_each(|kind| excerpt.add(view, &ResourceKey::new(kind, &key.namespace, name)));
        }
        Some(excerpt)
    }

    fn add(&mut self, view: &View, key: &ResourceKey) {
        let namesake = key.name.parse().ok().and_then(|name| view.service_in(&key.home(), &name));
        self.services.extend(view.services_owned_by(Some(key)).chain(namesake).map(|it| it.id));
        let keys =
            namesake.and_then(|it| it.spec.owner.resource.as_deref()).into_iter().chain([key]);
        self.resources
            .extend(keys.filter_map(|it| view.resources.get(it)).map(|it| (it.id, it.clone())));
    }
}
