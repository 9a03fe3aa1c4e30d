//! Resources: objects of another API, stored as they were applied. The core never reads their bodies. A translator
//! turns them into services and named objects, and finds related resources through their links.

use std::fmt;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::id::ObjectId;
use crate::meta::Meta;
use crate::name::Name;
use crate::namespace::Namespace;

/// Begins the link in which a controller tells why a resource lacks its effect.
pub const PROBLEM: &str = "problem ";

/// The identity of a resource.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ResourceKey {
    /// The kind, like `Deployment`. A kind that is not built in is `PLURAL.GROUP`.
    pub kind: String,
    /// Empty for kinds without namespaces.
    pub namespace: String,
    /// The name.
    pub name: String,
}

impl ResourceKey {
    /// A key from its parts.
    pub fn new(kind: &str, namespace: &str, name: &str) -> Self {
        Self { kind: kind.to_owned(), namespace: namespace.to_owned(), name: name.to_owned() }
    }

    /// The namespace of the objects that are made from the resource.
    pub fn home(&self) -> Namespace {
        self.namespace.parse().unwrap_or_default()
    }
}

impl fmt::Display for ResourceKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.kind, self.namespace, self.name)
    }
}

/// What is stored of a resource.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ResourceSpec {
    /// The identity.
    pub key: ResourceKey,
    /// The object as JSON.
    pub body: Arc<str>,
    /// The resource that this one is a part of. Parts are removed with their owner.
    pub owner: Option<ResourceKey>,
    /// The set of `swarm apply --set`.
    pub set: Option<String>,
    /// The service or balancer that stands for the resource. A user who removes it removes the resource.
    pub primary: Option<Name>,
    /// Whether the body has no effect yet, because it needs resources that are missing.
    pub waits: bool,
    /// The terms under which [`Resources::linked`] finds the resource.
    pub links: Vec<String>,
}

/// A resource with its id and version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resource {
    /// Its id.
    pub id: ObjectId,
    /// Its version and times.
    pub meta: Meta,
    /// Its content.
    pub spec: ResourceSpec,
}

/// All resources, with their indexes. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resources {
    by_key: OrdMap<Arc<ResourceKey>, Arc<Resource>>,
    links: OrdSet<(Arc<str>, Arc<ResourceKey>)>,
    parts: OrdSet<(ResourceKey, Arc<ResourceKey>)>,
    bytes: OrdMap<String, u64>,
    all_bytes: u64,
}

fn size(spec: &ResourceSpec) -> u64 {
    (512 + spec.body.len() + spec.links.iter().map(|it| it.len() + 64).sum::<usize>()) as u64
}

impl Resources {
    /// The estimated size of the resources of a namespace.
    pub fn bytes_in(&self, namespace: &Namespace) -> u64 {
        self.bytes.get(namespace.as_str()).copied().unwrap_or(0)
    }

    /// All resources, by kind, namespace and name.
    pub fn all(&self) -> &OrdMap<Arc<ResourceKey>, Arc<Resource>> {
        &self.by_key
    }

    /// The namespaces that have resources, and the empty name if the cluster itself has some.
    pub fn namespaces(&self) -> impl Iterator<Item = &str> {
        self.bytes.keys().map(String::as_str)
    }

    /// The estimated size of all resources.
    pub fn bytes(&self) -> u64 {
        self.all_bytes
    }

    /// The old and the new form of each resource that differs from `old`. The cost follows the differences.
    pub fn changed_since<'a>(&'a self, old: &'a Self) -> Vec<&'a Arc<Resource>> {
        let forms = old.by_key.diff(&self.by_key).flat_map(|change| match change {
            DiffItem::Add(_, it) | DiffItem::Remove(_, it) => [Some(it), None],
            DiffItem::Update { old, new } => [Some(old.1), Some(new.1)],
        });
        forms.flatten().collect()
    }

    /// One resource.
    pub fn get(&self, key: &ResourceKey) -> Option<&Arc<Resource>> {
        self.by_key.get(key)
    }

    /// The resources of a kind, in one namespace or in all.
    pub fn of_kind(
        &self,
        kind: &str,
        namespace: Option<&str>,
    ) -> impl Iterator<Item = &Arc<Resource>> {
        let first = Arc::new(ResourceKey::new(kind, namespace.unwrap_or_default(), ""));
        self.by_key
            .range(first..)
            .take_while(move |(key, _)| {
                key.kind == kind && namespace.is_none_or(|it| key.namespace == it)
            })
            .map(|(_, it)| it)
    }

    /// The resources that have `link`, by key.
    pub fn linked(&self, link: &str) -> impl Iterator<Item = &Arc<Resource>> {
        self.links
            .range((Arc::from(link), Arc::default())..)
            .take_while(move |(other, _)| **other == *link)
            .filter_map(|(_, key)| self.get(key))
    }

    /// The resources whose owner is `owner`.
    pub fn parts_of(&self, owner: &ResourceKey) -> impl Iterator<Item = &Arc<Resource>> {
        self.parts
            .range((owner.clone(), Arc::default())..)
            .take_while(move |(other, _)| other == owner)
            .filter_map(|(_, key)| self.get(key))
    }

    /// Stores a resource, in place of the one with the same key.
    pub fn put(&mut self, resource: Arc<Resource>) {
        let key = Arc::new(resource.spec.key.clone());
        self.remove(&key);
        self.links.extend(resource.spec.links.iter().map(|it| (Arc::from(&**it), key.clone())));
        self.parts.extend(resource.spec.owner.clone().map(|it| (it, key.clone())));
        *self.bytes.entry(key.namespace.clone()).or_default() += size(&resource.spec);
        self.all_bytes += size(&resource.spec);
        self.by_key.insert(key, resource);
    }

    /// Removes a resource, but not its parts.
    pub fn remove(&mut self, key: &ResourceKey) -> Option<Arc<Resource>> {
        let (key, resource) = self.by_key.remove_with_key(key)?;
        let left =
            self.bytes.remove(&key.namespace).unwrap_or(0).saturating_sub(size(&resource.spec));
        self.bytes.extend((left > 0).then(|| (key.namespace.clone(), left)));
        self.all_bytes -= size(&resource.spec);
        for link in &resource.spec.links {
            self.links.remove(&(Arc::from(&**link), key.clone()));
        }
        if let Some(owner) = &resource.spec.owner {
            self.parts.remove(&(owner.clone(), key));
        }
        Some(resource)
    }
}
