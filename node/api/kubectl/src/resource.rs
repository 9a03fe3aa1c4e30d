//! The resources of the API, and the objects that a path refers to.

use std::sync::{Arc, LazyLock};

use http::StatusCode;
use swarm_kube::{has_namespace, recorded_kinds, refused_kinds};
use swarm_model::resource::ResourceKey;
use swarm_model::view::View;
use swarm_native::HubKind;

use crate::definition::{Definition, Version};
use crate::reply::Error;

/// Kinds whose objects only the cluster creates.
const DERIVED: [(&str, &str); 2] = [("ControllerRevision", "apps/v1"), ("Node", "v1")];
/// The kinds that are views of a hub's records.
const OF_HUB: [(&str, &str); 2] = [("Fleet", "swarm/v1"), ("Site", "swarm/v1")];
/// The kinds without replicas that have the subresource `status`.
const WITH_STATUS: &str = "CronJob CustomResourceDefinition DaemonSet HorizontalPodAutoscaler Ingress Job \
    Namespace Node PersistentVolume PersistentVolumeClaim Pod PodDisruptionBudget ResourceQuota Service";

#[derive(Debug)]
struct BuiltIn {
    kind: &'static str,
    version: &'static str,
    plural: String,
}

/// The preferred version of a kind comes first. Kinds that cannot be applied are listed too, as resources without
/// objects. Clients therefore send requests for these kinds to the server, which can then explain its refusal.
static BUILT_IN: LazyLock<Vec<BuiltIn>> = LazyLock::new(|| {
    let refused = refused_kinds().filter(|it| !DERIVED.contains(it));
    let all = recorded_kinds().chain(DERIVED).chain(refused).chain(OF_HUB);
    let plural = swarm_access::resources::plural;
    all.map(|(kind, version)| BuiltIn { kind, version, plural: plural(kind) }).collect()
});

#[derive(Debug, Clone)]
enum Source {
    BuiltIn(&'static BuiltIn),
    Custom(Arc<Definition>, Arc<Version>),
}

/// A kind in one API version. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Resource(Source);

impl Resource {
    /// The resources that every cluster has.
    pub(crate) fn all_built_in() -> impl Iterator<Item = Self> {
        BUILT_IN.iter().map(|it| Self(Source::BuiltIn(it)))
    }

    /// The served versions of a custom kind.
    fn served(definition: Arc<Definition>) -> Vec<Self> {
        let served = definition.versions.iter().filter(|it| it.is_served);
        served.map(|it| Self(Source::Custom(definition.clone(), it.clone()))).collect()
    }

    /// All resources that are served.
    pub(crate) fn all(view: &View) -> Vec<Self> {
        let custom = Definition::all(view, None).into_iter().flat_map(Self::served);
        Self::all_built_in().chain(custom).collect()
    }

    /// A built-in kind in its preferred version.
    pub(crate) fn built_in(kind: &str) -> Option<Self> {
        Self::all_built_in().find(|it| it.kind() == kind)
    }

    /// The resource for the kind of a key, in the version in which it is stored.
    pub(crate) fn of_stored(view: &View, kind: &str) -> Option<Self> {
        Self::built_in(kind).or_else(|| Definition::named(view, kind).map(Self::in_storage))
    }

    /// The resource for the `apiVersion` and `kind` of an object or a reference, in its stored version.
    pub(crate) fn of_object(view: &View, version: &str, kind: &str) -> Option<Self> {
        let group = version.split_once('/').map_or("", |it| it.0);
        if Self::all_built_in().any(|it| it.kind() == kind && it.group().0 == group) {
            return Self::built_in(kind);
        }
        let mut all = Definition::all(view, Some(group)).into_iter();
        all.find(|it| it.names.kind == kind).map(Self::in_storage)
    }

    fn in_storage(definition: Arc<Definition>) -> Self {
        let version = definition.storage.clone();
        Self(Source::Custom(definition, version))
    }

    /// The same kind in the version in which new objects are stored.
    pub(crate) fn stored(&self) -> Self {
        match &self.0 {
            Source::BuiltIn(it) => Self::built_in(it.kind).unwrap_or_else(|| self.clone()),
            Source::Custom(definition, _) => Self::in_storage(definition.clone()),
        }
    }

    /// The same custom kind in an API version, which need not be served.
    pub(crate) fn in_version(&self, version: &str) -> Option<Self> {
        let Source::Custom(definition, _) = &self.0 else { return None };
        let version = definition.versions.iter().find(|it| it.full == version)?;
        Some(Self(Source::Custom(definition.clone(), version.clone())))
    }

    /// The kind in keys: `Pod`, or `PLURAL.GROUP` for a custom resource, which so never passes for a built-in one.
    pub(crate) fn kind(&self) -> &str {
        match &self.0 {
            Source::BuiltIn(it) => it.kind,
            Source::Custom(definition, _) => &definition.name,
        }
    }

    /// The field `kind` of the objects.
    pub(crate) fn object_kind(&self) -> &str {
        self.definition().map_or(self.kind(), |it| &it.names.kind)
    }

    /// The field `kind` of lists.
    pub(crate) fn list_kind(&self) -> String {
        let custom = self.definition().map(|it| it.names.list_kind.clone());
        custom.unwrap_or_else(|| format!("{}List", self.kind()))
    }

    /// Like `apps/v1`.
    pub(crate) fn version(&self) -> &str {
        match &self.0 {
            Source::BuiltIn(it) => it.version,
            Source::Custom(_, version) => &version.full,
        }
    }

    /// The resource's name in paths.
    pub(crate) fn plural(&self) -> &str {
        match &self.0 {
            Source::BuiltIn(it) => &it.plural,
            Source::Custom(definition, _) => &definition.names.plural,
        }
    }

    /// The resource's API group, and the version within that group.
    pub(crate) fn group(&self) -> (&str, &str) {
        self.version().split_once('/').unwrap_or(("", self.version()))
    }

    /// The definition of a custom resource.
    pub(crate) fn definition(&self) -> Option<&Definition> {
        let Source::Custom(definition, _) = &self.0 else { return None };
        Some(definition)
    }

    /// What the definition of a custom resource says about this version.
    pub(crate) fn custom(&self) -> Option<&Version> {
        let Source::Custom(_, version) = &self.0 else { return None };
        Some(version)
    }

    /// Whether `view` still defines the resource in the same way.
    pub(crate) fn is_current(&self, view: &View) -> bool {
        self.definition().is_none_or(|own| {
            Definition::named(view, &own.name).is_some_and(|it| it.digest == own.digest)
        })
    }

    pub(crate) fn is_namespaced(&self) -> bool {
        self.definition().map_or_else(|| has_namespace(self.kind()), |it| it.is_namespaced)
    }

    /// Whether the objects are only stored, and not translated.
    pub(crate) fn is_plain(&self) -> bool {
        swarm_kube::is_plain(self.kind())
    }

    pub(crate) fn is_derived(&self) -> bool {
        DERIVED.iter().any(|it| it.0 == self.kind())
    }

    /// Whether one request can delete many objects of this resource. As in Kubernetes, namespaces cannot be
    /// deleted this way.
    pub(crate) fn has_collection_delete(&self) -> bool {
        !self.is_derived() && self.kind() != "Namespace" && self.of_hub().is_none()
    }

    pub(crate) fn of_hub(&self) -> Option<HubKind> {
        match self.kind() {
            "Fleet" => Some(HubKind::Fleet),
            "Site" => Some(HubKind::Site),
            _ => None,
        }
    }

    /// Whether the resource has the subresource `status`.
    pub(crate) fn has_status(&self) -> bool {
        self.has_replicas()
            || WITH_STATUS.split(' ').any(|it| it == self.kind())
            || self.custom().is_some_and(|it| it.has_status)
    }

    /// Whether the resource has the subresource `scale`.
    pub(crate) fn has_scale(&self) -> bool {
        self.has_replicas() || self.custom().is_some_and(|it| it.scale.is_some())
    }

    /// Whether the resource is a workload with `spec.replicas`.
    pub(crate) fn has_replicas(&self) -> bool {
        matches!(self.kind(), "Deployment" | "StatefulSet" | "ReplicaSet" | "ReplicationController")
    }
}

/// Splits the part of a path that follows the API version into the namespace and the rest.
pub(crate) fn split_namespace<'a>(path: &'a [&'a str]) -> (&'a str, &'a [&'a str]) {
    match path {
        ["namespaces", _] | ["namespaces", _, "status" | "finalize"] => ("", path),
        ["namespaces", namespace, rest @ ..] => (namespace, rest),
        _ => ("", path),
    }
}

/// The parsed path of a request. Missing parts are empty.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    pub(crate) resource: Resource,
    pub(crate) namespace: String,
    pub(crate) name: String,
    /// The subresource, like `scale` or `log`.
    pub(crate) part: String,
}

impl Target {
    /// The identity of the object.
    pub(crate) fn key(&self) -> ResourceKey {
        ResourceKey::new(self.resource.kind(), &self.namespace, &self.name)
    }

    /// Parses the part of a path that follows the API version of a built-in resource.
    pub(crate) fn of(version: &str, path: &[&str]) -> Option<Self> {
        Self::among(&mut Resource::all_built_in(), version, path)
    }

    /// Like [`Self::of`], but also for the custom resources of `view`.
    pub(crate) fn within(view: &View, version: &str, path: &[&str]) -> Option<Self> {
        Self::of(version, path).or_else(|| {
            let (plural, (group, _)) = (split_namespace(path).1.first()?, version.split_once('/')?);
            let definition = Definition::named(view, &format!("{plural}.{group}"))?;
            Self::among(&mut Resource::served(definition).into_iter(), version, path)
        })
    }

    fn among(
        all: &mut impl Iterator<Item = Resource>,
        version: &str,
        path: &[&str],
    ) -> Option<Self> {
        let (namespace, path) = split_namespace(path);
        let part = |at: usize| path.get(at).copied().unwrap_or_default().to_owned();
        let resource =
            all.find(|it| it.version() == version && path.first() == Some(&it.plural()))?;
        let is_placed = match resource.is_namespaced() {
            true => !namespace.is_empty() || path.len() == 1,
            false => namespace.is_empty(),
        };
        let target =
            Self { resource, namespace: namespace.to_owned(), name: part(1), part: part(2) };
        (is_placed && path.len() <= 3).then_some(target)
    }

    /// An error whose message begins with the resource and the name, as in Kubernetes.
    pub(crate) fn error(&self, code: StatusCode, what: &str) -> Error {
        let (plural, (group, _)) = (self.resource.plural(), self.resource.group());
        let dot = if group.is_empty() { "" } else { "." };
        let details = serde_json::json!({"name": self.name, "group": group, "kind": plural});
        Error {
            details,
            ..Error::new(code, format!("{plural}{dot}{group} {:?} {what}", self.name))
        }
    }

    pub(crate) fn not_found(&self) -> Error {
        self.error(StatusCode::NOT_FOUND, "not found")
    }
}
