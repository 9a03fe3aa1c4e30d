//! The resources of the API, and the objects that a path refers to.

use http::StatusCode;
use swarm_kube::{has_namespace, recorded_kinds, refused_kinds};
use swarm_model::resource::ResourceKey;
use swarm_native::HubKind;

use crate::reply::Error;

/// Kinds whose objects only the cluster creates.
const DERIVED: [(&str, &str); 5] = [
    ("ControllerRevision", "apps/v1"),
    ("Node", "v1"),
    ("Event", "v1"),
    ("Endpoints", "v1"),
    ("EndpointSlice", "discovery.k8s.io/v1"),
];
/// The kinds that are views of a hub's records.
const OF_HUB: [(&str, &str); 2] = [("Fleet", "swarm/v1"), ("Site", "swarm/v1")];

/// A kind in one API version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Resource {
    pub(crate) kind: &'static str,
    /// Like `apps/v1`.
    pub(crate) version: &'static str,
}

impl Resource {
    /// All resources; the preferred version of a kind comes first. Kinds that cannot be applied are listed too, as
    /// resources without objects. Clients therefore send requests for these kinds to the server, which can then
    /// explain why it refuses them.
    pub(crate) fn all() -> Vec<Self> {
        static ALL: std::sync::LazyLock<Vec<Resource>> = std::sync::LazyLock::new(|| {
            let refused = refused_kinds().filter(|it| !DERIVED.contains(it));
            let all = recorded_kinds().chain(DERIVED).chain(refused).chain(OF_HUB);
            all.map(|(kind, version)| Resource { kind, version }).collect()
        });
        ALL.clone()
    }

    /// The resource's name in paths.
    pub(crate) fn plural(self) -> String {
        let name = self.kind.to_lowercase();
        match self.kind {
            "Endpoints" => name,
            "NetworkPolicy" => "networkpolicies".to_owned(),
            _ if name.ends_with('s') => name + "es",
            _ => name + "s",
        }
    }

    /// The resource's API group, and the version within that group.
    pub(crate) fn group(self) -> (&'static str, &'static str) {
        self.version.split_once('/').unwrap_or(("", self.version))
    }

    pub(crate) fn is_derived(self) -> bool {
        DERIVED.contains(&(self.kind, self.version))
    }

    /// Whether one request can delete many objects of this resource. As in Kubernetes, namespaces cannot be
    /// deleted this way.
    pub(crate) fn has_collection_delete(self) -> bool {
        !self.is_derived() && self.kind != "Namespace" && self.of_hub().is_none()
    }

    pub(crate) fn of_hub(self) -> Option<HubKind> {
        match self.kind {
            "Fleet" => Some(HubKind::Fleet),
            "Site" => Some(HubKind::Site),
            _ => None,
        }
    }

    /// Whether the resource's objects can also be read at `NAME/status`.
    pub(crate) fn has_status(self) -> bool {
        let others = [
            "CronJob",
            "DaemonSet",
            "HorizontalPodAutoscaler",
            "Job",
            "Node",
            "PersistentVolumeClaim",
            "Pod",
            "PodDisruptionBudget",
            "Service",
        ];
        self.has_replicas() || others.contains(&self.kind)
    }

    pub(crate) fn has_replicas(self) -> bool {
        matches!(self.kind, "Deployment" | "StatefulSet" | "ReplicaSet" | "ReplicationController")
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
        ResourceKey::new(self.resource.kind, &self.namespace, &self.name)
    }

    /// Parses the part of a path that follows the API version.
    pub(crate) fn of(version: &str, path: &[&str]) -> Option<Self> {
        let (namespace, path) = match path {
            ["namespaces", namespace, rest @ ..] if !rest.is_empty() => (*namespace, rest),
            path => ("", path),
        };
        let part = |at: usize| path.get(at).copied().unwrap_or_default().to_owned();
        let resource = Resource::all()
            .into_iter()
            .find(|it| it.version == version && it.plural() == part(0))?;
        let is_placed = match has_namespace(resource.kind) {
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
