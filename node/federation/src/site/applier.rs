//! What the agent needs of the native API, and which objects belong to a fleet.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use swarm_access::Caller;
use swarm_fleet::agent::Fault;
use swarm_fleet::render::{Content, Format, Values};
use swarm_model::feature::Feature;
use swarm_model::kind::Kind;
use swarm_model::meta::Version;
use swarm_model::name::Name;
use swarm_model::namespace::Namespace;
use swarm_model::ordering::IntoMap as _;
use swarm_model::owner::Owner;
use swarm_model::resource::ResourceSpec;
use swarm_model::service::Service;
use swarm_model::view::View;

/// Changes the site's objects through the gate.
pub trait Applier: Send + Sync + std::fmt::Debug {
    /// Returns how the objects differed from the release before.
    fn perform(&self, change: Change) -> BoxFuture<'_, Result<Drift, Fault>>;
}

/// A request of the agent.
#[derive(Debug)]
pub struct Change {
    /// The hub's account.
    pub caller: Caller,
    /// The stack or set.
    pub home: Home,
    /// What to do.
    pub step: Step,
    /// The release, or `None` to remove all objects except volumes.
    pub release: Option<(Content, Values)>,
}

/// What to do with a release. No step takes over an object from outside of the fleet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Changes nothing, and fails if the release is invalid or does not fit.
    Check,
    /// Changes nothing.
    Compare,
    /// Applies and prunes, if the release fits.
    Start,
    /// Applies and prunes, even if tasks then wait for room.
    Enforce,
}

/// How a site's objects differ from a release.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Drift {
    /// Not at all.
    #[default]
    None,
    /// An object differs, as this message says.
    Changed(String),
    /// A removal must be repeated when the tasks have stopped.
    Ending,
    /// This service does not exist.
    Missing(String),
}

/// The stack or set of a fleet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Home {
    /// The namespace on the site.
    pub namespace: Namespace,
    /// The fleet's name.
    pub name: Name,
    /// Compose files make a stack, and the others a set.
    pub format: Format,
}

impl Home {
    /// Whether a service or named object is a member.
    pub fn has(&self, namespace: &Namespace, owner: &Owner) -> bool {
        let group = if self.format == Format::Compose { &owner.stack } else { &owner.set };
        *namespace == self.namespace && group.as_deref() == Some(self.name.as_str())
    }

    /// Whether a Kubernetes object is a member.
    pub fn has_resource(&self, spec: &ResourceSpec) -> bool {
        self.format != Format::Compose
            && spec.key.namespace == self.namespace.as_str()
            && spec.set.as_deref() == Some(self.name.as_str())
    }

    /// The name in the files of a service with this name and owner.
    pub fn declared<'a>(&self, name: &'a str, owner: &'a Owner) -> &'a str {
        let short = name.strip_prefix(self.name.as_str()).and_then(|it| it.strip_prefix('_'));
        let native = short.filter(|_| self.format == Format::Compose).unwrap_or(name);
        owner.resource.as_ref().map_or(native, |key| &key.name)
    }

    pub(super) fn services<'a>(&self, view: &'a View) -> impl Iterator<Item = &'a Service> {
        let all = view.services_with(Feature::Set(self.name.as_str())).map(AsRef::as_ref);
        all.filter(|it: &&Service| !it.removing && self.has(&it.spec.namespace, &it.spec.owner))
    }

    /// The versions of all members by id, except those that hold data and therefore outlast a fleet.
    pub(super) fn members(&self, view: &View) -> BTreeMap<u128, Version> {
        let objects = view.objects_with(Feature::Set(self.name.as_str())).filter(|it| {
            it.spec.kind() != Kind::Volume && self.has(it.spec.namespace(), it.spec.owner())
        });
        let link = swarm_kube::links::member_of(self.name.as_str());
        let resources = view.resources.linked(&link).filter(|it| {
            it.spec.key.kind != "PersistentVolumeClaim" && self.has_resource(&it.spec)
        });
        let mut all = self.services(view).map(|it| (it.id.raw(), it.meta.version)).into_map();
        all.extend(objects.map(|it| (it.id.raw(), it.meta.version)));
        all.extend(resources.map(|it| (it.id.raw(), it.meta.version)));
        all
    }
}

impl std::fmt::Display for Home {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kind = if self.format == Format::Compose { "stack" } else { "set" };
        write!(f, "{kind} {} in the namespace {}", self.name, self.namespace)
    }
}
