//! Commands about resources, and the migration of the configs that held them.

use std::sync::Arc;

use swarm_model::config::ConfigSpec;
use swarm_model::edit::Query;
use swarm_model::event::{Action, Subject};
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::name::Name;
use swarm_model::namespace::Namespace;
use swarm_model::object::{Declaration as _, Object};
use swarm_model::outcome::{Done, Kind, Outcome, Rejection};
use swarm_model::owner::Owner;
use swarm_model::place::Place;
use swarm_model::resource::{Resource, ResourceKey, ResourceSpec};
use swarm_model::service::Service;

use super::Change;

impl Change<'_> {
    pub(super) fn put_resource(&mut self, id: ObjectId, spec: &ResourceSpec) -> Done {
        let (id, mut meta, action) = match self.view.resources.get(&spec.key) {
            Some(old) => (old.id, old.meta, Action::Update),
            None => (id, self.new_meta(), Action::Create),
        };
        meta.touch(self.at, self.now);
        self.emit(Subject::Object(Kind::Resource, id), action, &spec.key.to_string(), &[]);
        self.locate(Place::of_resource(spec));
        self.view.resources.put(Arc::new(Resource { id, meta, spec: spec.clone() }));
        Done::Nothing
    }

    pub(super) fn remove_resource(&mut self, key: &ResourceKey) -> Done {
        let parts: Vec<_> =
            self.view.resources.parts_of(key).map(|it| it.spec.key.clone()).collect();
        for key in parts.iter().chain([key]) {
            if let Some(old) = self.view.resources.remove(key) {
                self.emit(
                    Subject::Object(Kind::Resource, old.id),
                    Action::Remove,
                    &key.to_string(),
                    &[],
                );
                self.locate(Place::of_resource(&old.spec));
            }
        }
        Done::Nothing
    }

    pub(super) fn require(&self, premises: &[(Query, u64)]) -> Outcome {
        let holds = premises.iter().all(|(query, digest)| self.view.digest(query) == *digest);
        if holds { Ok(Done::Nothing) } else { Err(Rejection::Outdated) }
    }

    pub(super) fn remove_service_and_resource(&mut self, id: ServiceId) -> Outcome {
        let done = self.remove_service(id)?;
        if let Some(spec) = self.view.services.get(&id).map(|it| it.spec.clone()) {
            self.remove_source(&spec.owner, &spec.namespace, &spec.name);
        }
        Ok(done)
    }

    pub(super) fn remove_object_and_resource(&mut self, kind: Kind, id: ObjectId) -> Outcome {
        let balancer = self.view.objects.get(&id).filter(|_| kind == Kind::Balancer).cloned();
        let done = self.remove_object(kind, id)?;
        if let Some(Object { spec, .. }) = balancer.as_deref() {
            self.remove_source(spec.owner(), spec.namespace(), spec.name());
        }
        Ok(done)
    }

    /// Removes the resource that a removed service or balancer stood for, with the configs that nothing else uses.
    fn remove_source(&mut self, owner: &Owner, namespace: &Namespace, name: &Name) {
        let Some(key) = owner.resource.as_deref().filter(|it| it.home() == *namespace) else {
            return;
        };
        let is_source =
            |it: &Arc<Resource>| !it.spec.waits && it.spec.primary.as_ref() == Some(name);
        if self.view.resources.get(key).is_some_and(is_source) {
            self.remove_resource(key);
            let owned: Vec<ObjectId> = self.view.objects_owned_by(key).map(|it| it.id).collect();
            owned.into_iter().for_each(|id| drop(self.remove_object(Kind::Config, id)));
        }
    }

    pub(super) fn migrate(
        &mut self,
        resources: &[(ObjectId, ResourceSpec)],
        has_more: bool,
    ) -> Done {
        if self.view.is_migrated {
            return Done::Nothing;
        }
        for (id, spec) in resources {
            let Some(object) = self.view.objects.get(id).cloned() else { continue };
            let Some(config) = ConfigSpec::of(&object.spec) else { continue };
            let body = String::from_utf8_lossy(config.data.as_slice()).into();
            let spec = ResourceSpec { body, ..spec.clone() };
            self.view.remove_object(*id);
            // A service may mount the config.
            self.view
                .set_former_object((*id, object.meta.version), Some(Arc::new(object.spec.clone())));
            self.view.resources.put(Arc::new(Resource { id: *id, meta: object.meta, spec }));
        }
        self.forget_former_objects();
        if !has_more {
            self.move_to_namespaces();
            self.view.is_migrated = true;
        }
        Done::Nothing
    }

    fn move_to_namespaces(&mut self) {
        let target = |owner: &Owner, now: &Namespace| {
            let home = owner.resource.as_ref()?.home();
            (now.is_default() && home != *now).then_some(home)
        };
        let view = &mut *self.view;
        for (_, object) in view.objects.clone() {
            let spec = &object.spec;
            if let Some(home) = target(spec.owner(), spec.namespace())
                && view.object_in(&home, spec.kind(), spec.name()).is_none()
            {
                let mut object = Object::clone(&object);
                *object.spec.namespace_mut() = home;
                view.put_object(object);
            }
        }
        for (id, service) in view.services.clone() {
            if let Some(home) = target(&service.spec.owner, &service.spec.namespace)
                && (service.removing || view.service_in(&home, &service.spec.name).is_none())
            {
                let mut service = Service::clone(&service);
                for spec in service.previous_spec.iter_mut().chain([&mut service.spec]) {
                    Arc::make_mut(spec).namespace = home.clone();
                }
                if let Some(history) = view.histories.get_mut(&id) {
                    Arc::make_mut(history).move_to(&home);
                }
                view.put_service(service);
            }
        }
    }
}
