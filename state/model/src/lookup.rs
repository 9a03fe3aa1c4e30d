//! Finds services and named objects in a view, by name and by owner.

use std::sync::Arc;

use crate::edit::Query;
use crate::fnv;
use crate::id::{ObjectId, ServiceId, TaskId};
use crate::kind::Kind;
use crate::meta::Version;
use crate::name::Name;
use crate::namespace::{Home, Namespace};
use crate::node::Node;
use crate::object::Object;
use crate::object::ObjectSpec;
use crate::owner::Owner;
use crate::resource::ResourceKey;
use crate::service::Service;
use crate::service::ServiceSpec;
use crate::task::Task;
use crate::view::View;

impl View {
    /// A name that only `node` has: its host name, with its short id if an older node has the same host name.
    pub fn unique_name(&self, node: &Node) -> String {
        let (name, age) = (&node.description.hostname, |it: &Node| (it.meta.created_at, it.id));
        let is_taken =
            self.nodes.values().any(|it| it.description.hostname == *name && age(it) < age(node));
        if is_taken { format!("{name}-{}", node.id.short()) } else { name.clone() }
    }

    /// The node with this [unique name](Self::unique_name).
    pub fn node_named(&self, name: &str) -> Option<&Node> {
        let mut all = self.nodes.values().map(|it| &**it);
        all.find(|it| name.starts_with(&it.description.hostname) && self.unique_name(it) == name)
    }

    fn services_named(&self, name: Name) -> impl Iterator<Item = &Arc<Service>> {
        self.service_names
            .range((name.clone(), Namespace::default())..)
            .take_while(move |((other, _), _)| *other == name)
            .filter_map(|(_, id)| self.services.get(id))
    }

    fn objects_named(&self, kind: Kind, name: Name) -> impl Iterator<Item = &Arc<Object>> {
        self.object_names
            .range((kind, name.clone(), Namespace::default())..)
            .take_while(move |(other, _)| other.0 == kind && other.1 == name)
            .filter_map(|(_, id)| self.objects.get(id))
    }

    /// The service with this name in any namespace of the view; `default` wins. This is for the view of a
    /// request, which holds only what the request can mean.
    pub fn service_named(&self, name: &Name) -> Option<&Arc<Service>> {
        self.services_named(name.clone()).next()
    }

    /// Like [`Self::service_named`], for named objects.
    pub fn object_named(&self, kind: Kind, name: &Name) -> Option<&Arc<Object>> {
        self.objects_named(kind, name.clone()).next()
    }

    /// The service with this name in a namespace, unless it is being removed.
    pub fn service_in(&self, namespace: &Namespace, name: &Name) -> Option<&Arc<Service>> {
        self.services.get(self.service_names.get(&(name.clone(), namespace.clone()))?)
    }

    /// The object with this kind and name in a namespace.
    pub fn object_in(
        &self,
        namespace: &Namespace,
        kind: Kind,
        name: &Name,
    ) -> Option<&Arc<Object>> {
        self.objects.get(self.object_names.get(&(kind, name.clone(), namespace.clone()))?)
    }

    /// The spec of an object, or an earlier one if the object was removed. All versions have the same namespace.
    pub fn any_version(&self, id: ObjectId) -> Option<&ObjectSpec> {
        let former = || {
            self.former_objects
                .range((id, Version(0))..=(id, Version(u64::MAX)))
                .next()
                .map(|it| &**it.1)
        };
        self.objects.get(&id).map(|it| &it.spec).or_else(former)
    }

    /// The service that a spec means by `name`.
    pub fn service_from(&self, home: Home<'_>, name: &Name) -> Option<&Arc<Service>> {
        let global = || {
            self.services_named(name.clone())
                .find(|it| self.is_global(home) && self.is_global(it.spec.home()))
        };
        self.service_in(home.namespace, name).or_else(global)
    }

    /// The object that a spec means by `name`.
    pub fn object_from(&self, home: Home<'_>, kind: Kind, name: &str) -> Option<&Arc<Object>> {
        let name: Name = name.parse().ok()?;
        let global = || {
            self.objects_named(kind, name.clone())
                .find(|it| self.is_global(home) && self.is_global(it.spec.home()))
        };
        let lent = || {
            let all = (kind == Kind::Network).then(|| self.lent_networks(home.namespace))?;
            all.into_iter().find(|it| *it.spec.name() == name)
        };
        self.object_in(home.namespace, kind, &name).or_else(global).or_else(lent)
    }

    /// The service that a declaration of `spec` replaces. Only a spec in `default` that is not the translation of
    /// a resource there can mean a service of another namespace.
    pub fn service_declared_as(&self, spec: &ServiceSpec) -> Option<&Arc<Service>> {
        self.service_from(declaring(&spec.namespace, &spec.owner), &spec.name)
    }

    /// Like [`Self::service_declared_as`], for named objects.
    pub fn object_declared_as(&self, spec: &ObjectSpec) -> Option<&Arc<Object>> {
        let home = declaring(spec.namespace(), spec.owner());
        if !home.is_global {
            return self.object_in(home.namespace, spec.kind(), spec.name());
        }
        self.object_from(home, spec.kind(), spec.name().as_str())
    }

    /// Whether a new service or object cannot have `name`. A global one must not hide another global one from the
    /// requests and specs that name it. Nothing hides an object of `default`, so that namespace blocks no other.
    pub fn is_taken(&self, home: Home<'_>, kind: Kind, name: &Name) -> bool {
        let clashes = |other: Home<'_>| {
            other.namespace == home.namespace
                || self.is_global(home) && self.is_global(other) && !other.namespace.is_default()
        };
        if kind == Kind::Service {
            return self.services_named(name.clone()).any(|it| clashes(it.spec.home()));
        }
        self.objects_named(kind, name.clone()).any(|it| clashes(it.spec.home()))
    }

    /// The services that were made from `resource`, or from no resource, unless they are being removed.
    pub fn services_owned_by(
        &self,
        resource: Option<&ResourceKey>,
    ) -> impl Iterator<Item = &Arc<Service>> {
        self.service_owners
            .range((resource.cloned().map(Arc::new), ServiceId::from_raw(0))..)
            .take_while(move |(owner, _)| owner.as_deref() == resource)
            .filter_map(|(_, id)| self.services.get(id))
    }

    /// The named objects that were made from `resource`.
    pub fn objects_owned_by(&self, resource: &ResourceKey) -> impl Iterator<Item = &Arc<Object>> {
        self.object_owners
            .range((Arc::new(resource.clone()), ObjectId::from_raw(0))..)
            .take_while(move |(owner, _)| **owner == *resource)
            .filter_map(|(_, id)| self.objects.get(id))
    }

    /// A number that changes whenever an object that `query` finds is created, changed or removed.
    pub fn digest(&self, query: &Query) -> u64 {
        let resources = &self.resources;
        let versions: Vec<Version> = match query {
            Query::Resource(key) => Vec::from_iter(resources.get(key).map(|it| it.meta.version)),
            Query::Link(link) => resources.linked(link).map(|it| it.meta.version).collect(),
            Query::Kind { kind, namespace } => {
                resources.of_kind(kind, namespace.as_deref()).map(|it| it.meta.version).collect()
            }
            Query::Named(Kind::Service, name) => {
                self.services_named(name.clone()).map(|it| it.meta.version).collect()
            }
            Query::Named(kind, name) => {
                self.objects_named(*kind, name.clone()).map(|it| it.meta.version).collect()
            }
            Query::Owned(key) => {
                let services = self.services_owned_by(Some(key)).map(|it| it.meta.version);
                services.chain(self.objects_owned_by(key).map(|it| it.meta.version)).collect()
            }
        };
        fnv::hash64(versions.iter().flat_map(|it| it.0.to_le_bytes()))
    }

    /// The id for a new object of Kubernetes, from random bits. Older nodes would not show it as a UUID.
    pub fn new_uid(&self, drawn: u128) -> u128 {
        if self.all_run("0.13.0") { crate::uid::Uid::marked(drawn).0 } else { drawn }
    }

    /// Whether the programs of all nodes read the format of the release `version`.
    pub fn all_run(&self, version: &str) -> bool {
        let format = crate::encoding::Format::of_program;
        self.nodes.values().all(|it| format(&it.description.version) >= format(version))
    }
}

fn declaring<'a>(namespace: &'a Namespace, owner: &Owner) -> Home<'a> {
    let is_exact = owner.resource.as_ref().is_some_and(|it| it.home() == *namespace);
    Home { namespace, is_global: namespace.is_default() && !is_exact }
}

impl View {
    /// The task behind the id of a log or a run on a node: the task with this id, or the pod of this container.
    pub fn task_of_run(&self, run: TaskId) -> Option<&Task> {
        [run]
            .into_iter()
            .chain(run.relatives())
            .find_map(|id| self.tasks.get(&id))
            .map(AsRef::as_ref)
    }
}
