//! The state of a cluster as plain lists, which tests change directly.

use std::sync::Arc;

use swarm_model::fuzz::sample;
use swarm_model::id::{NodeId, ObjectId, ServiceId};
use swarm_model::kind::Kind;
use swarm_model::meta::{Meta, Version};
use swarm_model::node::Role;
use swarm_model::object::{Object, ObjectSpec};
use swarm_model::resource::{Resource, Resources};
use swarm_model::service::{Service, ServiceSpec};
use swarm_model::view::View;

use crate::Changes;

#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) objects: Vec<ObjectSpec>,
    pub(super) services: Vec<ServiceSpec>,
    pub(super) resources: Resources,
    pub(super) nodes: u128,
    /// The version that the nodes run.
    pub(super) version: &'static str,
    pub(super) writes: u64,
}

pub(super) fn id(kind: Kind, name: &str) -> u128 {
    crate::names::hash(&format!("{kind} {name}")).into()
}

impl State {
    pub(super) fn view(&self) -> View {
        let mut view = View { resources: self.resources.clone(), ..View::default() };
        for id in (0..self.nodes).map(NodeId::from_raw) {
            let mut node = sample::node(id, Role::Manager);
            node.description.version = self.version.to_owned();
            view.nodes.insert(id, Arc::new(node));
        }
        for spec in self.objects.clone() {
            let id = ObjectId::from_raw(id(spec.kind(), spec.name().as_str()));
            view.put_object(Object { id, meta: Meta::default(), spec });
        }
        for spec in self.services.clone() {
            view.put_service(Service {
                id: ServiceId::from_raw(id(Kind::Service, spec.name.as_str())),
                meta: Meta::default(),
                template_version: Version::default(),
                template: Arc::new(spec.task_template.clone()),
                spec: Arc::new(spec),
                previous_spec: None,
                removing: false,
                update: None,
                schedule: None,
                scaling: None,
                created_by: None,
            });
        }
        view
    }

    pub(super) fn store(&mut self, changes: &Changes) {
        let mut gone = changes.removed.clone();
        gone.extend(changes.objects.iter().map(|it| id(it.kind(), it.name().as_str())));
        gone.extend(changes.services.iter().map(|it| id(Kind::Service, it.name.as_str())));
        self.objects.retain(|it| !gone.contains(&id(it.kind(), it.name().as_str())));
        self.services.retain(|it| !gone.contains(&id(Kind::Service, it.name.as_str())));
        self.objects.extend(changes.objects.clone());
        self.services.extend(changes.services.clone());
        self.writes += 1;
        let meta = Meta { version: Version(self.writes), ..Meta::default() };
        for spec in changes.resources.clone() {
            self.resources.put(Arc::new(Resource { id: ObjectId::default(), meta, spec }));
        }
        for key in &changes.removed_resources {
            for part in self.resources.clone().parts_of(key) {
                self.resources.remove(&part.spec.key);
            }
            self.resources.remove(key);
        }
    }
}
