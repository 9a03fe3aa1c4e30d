//! The kinds of objects: their API versions, and the native objects that they are translated into.

use swarm_model::similar::meant;

use crate::table::Effect::{self, Differs, Refused, Same};

/// The error text for a kustomization.
pub(crate) const NO_KUSTOMIZE: &str =
    "kustomize is not built in: use `kubectl kustomize DIR | swarm apply -f -`";

/// A kind of objects.
#[derive(Debug)]
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    /// The API versions, separated by spaces; the preferred one comes first.
    pub(crate) versions: &'static str,
    pub(crate) effect: Effect,
}

pub(crate) const RBAC: &str = "rbac.authorization.k8s.io/v1";
const ADMISSION: &str = "admissionregistration.k8s.io/v1";
const NETWORKING: &str = "networking.k8s.io/v1";
const ROUTED: Effect = Differs("HTTP routes, unless you install a controller");
const NO_CSI: Effect = Refused(
    "there are no CSI plug-ins: use the default StorageClass, or a PersistentVolume with nfs",
);
const NO_AGGREGATION: Effect = Refused(
    "there are no aggregated APIs: use a CustomResourceDefinition; metrics.k8s.io is built in",
);
const NO_POLICIES: Effect =
    Refused("use x-kubernetes-validations in the definition of the kind, or a validating webhook");
const REPLICATED: Effect = Differs("a replicated service");

const fn kind(name: &'static str, versions: &'static str, effect: Effect) -> Kind {
    Kind { name, versions, effect }
}

/// All known kinds. For each kind that is neither [plain](is_plain) nor refused, `table/fields.txt` lists the
/// fields under the kind's name.
pub(crate) const KINDS: &[Kind] = &[
    kind("Deployment", "apps/v1", REPLICATED),
    kind("ReplicaSet", "apps/v1", REPLICATED),
    kind("ReplicationController", "v1", REPLICATED),
    kind("StatefulSet", "apps/v1", Differs("a replicated service; pod `NAME-0` is slot 1")),
    kind("DaemonSet", "apps/v1", Differs("a global service")),
    kind("Pod", "v1", Differs("a service with one task; a job unless it always restarts")),
    kind("Job", "batch/v1", Differs("a job")),
    kind("CronJob", "batch/v1", Differs("a job with a schedule")),
    kind("Service", "v1", Differs("a balancer")),
    kind("ConfigMap", "v1", Differs("variables and configs of the services that use it")),
    kind("Secret", "v1", Differs("a secret for each key")),
    kind("PersistentVolumeClaim", "v1", Differs("a volume")),
    kind("PersistentVolume", "v1", Differs("a directory of a node, or an NFS share")),
    kind("Namespace", "v1", Differs("a namespace; it need not be declared")),
    kind("HorizontalPodAutoscaler", "autoscaling/v2 autoscaling/v1", Differs("autoscaling")),
    kind("PodDisruptionBudget", "policy/v1", Differs("`--min-available`")),
    kind("ServiceAccount", "v1", Differs("an account")),
    kind("Role", RBAC, Differs("a role")),
    kind("RoleBinding", RBAC, Differs("grants")),
    kind("ClusterRole", RBAC, Differs("a role")),
    kind("ClusterRoleBinding", RBAC, Differs("grants")),
    kind("Ingress", NETWORKING, ROUTED),
    kind("IngressClass", NETWORKING, ROUTED),
    kind(
        "StorageClass",
        "storage.k8s.io/v1",
        Differs("its `reclaimPolicy`; each volume is a directory of a node, or mirrored"),
    ),
    kind("PriorityClass", "scheduling.k8s.io/v1", Same),
    kind("ResourceQuota", "v1", Differs("the quota of its namespace")),
    kind("LimitRange", "v1", Differs("the default limits of its namespace")),
    kind("NetworkPolicy", NETWORKING, Same),
    kind("Endpoints", "v1", Same),
    kind("EndpointSlice", "discovery.k8s.io/v1", Differs("its IPv4 addresses are routed")),
    kind("Node", "v1", Refused("nodes join with `swarm join`")),
    kind("Event", "v1 events.k8s.io/v1", Same),
    kind("Lease", "coordination.k8s.io/v1", Same),
    kind("PodTemplate", "v1", Same),
    kind(
        "RuntimeClass",
        "node.k8s.io/v1",
        Differs("its `scheduling`; all pods use the built-in runtime"),
    ),
    kind("CSIDriver", "storage.k8s.io/v1", NO_CSI),
    kind("CSINode", "storage.k8s.io/v1", NO_CSI),
    kind("CSIStorageCapacity", "storage.k8s.io/v1", NO_CSI),
    kind("VolumeAttachment", "storage.k8s.io/v1", NO_CSI),
    kind(
        "CertificateSigningRequest",
        "certificates.k8s.io/v1",
        Refused("create users with `swarm user invite`"),
    ),
    kind("CustomResourceDefinition", "apiextensions.k8s.io/v1", Same),
    kind("APIService", "apiregistration.k8s.io/v1", NO_AGGREGATION),
    kind("ValidatingAdmissionPolicy", ADMISSION, NO_POLICIES),
    kind("ValidatingAdmissionPolicyBinding", ADMISSION, NO_POLICIES),
    kind("MutatingWebhookConfiguration", ADMISSION, Same),
    kind("ValidatingWebhookConfiguration", ADMISSION, Same),
];

/// Each kind that can be applied, once for each of its API versions; the preferred version comes first.
pub fn recorded_kinds() -> impl Iterator<Item = (&'static str, &'static str)> {
    let kinds = KINDS.iter().filter(|kind| !matches!(kind.effect, Refused(_)));
    kinds.flat_map(|kind| kind.versions.split(' ').map(|version| (kind.name, version)))
}

/// The kinds of Kubernetes that cannot be applied, each with its preferred API version.
pub fn refused_kinds() -> impl Iterator<Item = (&'static str, &'static str)> {
    let kinds = KINDS.iter().filter(|kind| matches!(kind.effect, Refused(_)));
    kinds.filter_map(|kind| Some((kind.name, kind.versions.split(' ').next()?)))
}

/// The reason why objects of a kind cannot be applied; `None` if the kind is supported or unknown.
pub fn why_refused(kind: &str) -> Option<&'static str> {
    let Refused(reason) = KINDS.iter().find(|it| it.name == kind)?.effect else { return None };
    Some(reason)
}

/// The reason why a kind does not exist in an API version; `None` if the kind exists in that version.
pub fn why_unknown(kind: &str, version: &str) -> Option<String> {
    let (field, reason) = find(kind, version).err()?;
    Some(format!("{field}: {reason}"))
}

/// Whether the objects of a stored kind need no translation. A custom kind is stored as `PLURAL.GROUP`.
pub fn is_plain(kind: &str) -> bool {
    const PLAIN: &str = "CustomResourceDefinition Endpoints EndpointSlice Event Ingress IngressClass Lease \
        MutatingWebhookConfiguration NetworkPolicy PodTemplate PriorityClass RuntimeClass \
        ValidatingWebhookConfiguration";
    kind.contains('.') || PLAIN.split(' ').any(|it| it == kind)
}

/// Whether objects of this kind are in namespaces.
pub fn has_namespace(kind: &str) -> bool {
    let is_global = matches!(
        kind,
        "Namespace" | "PersistentVolume" | "Node" | "Site" | "CertificateSigningRequest"
    );
    let is_extension = matches!(
        kind,
        "CustomResourceDefinition" | "APIService" | "CSIDriver" | "CSINode" | "VolumeAttachment"
    ) || kind.starts_with("ValidatingAdmissionPolicy")
        || kind.ends_with("WebhookConfiguration");
    !is_global && !is_extension && !kind.starts_with("Cluster") && !kind.ends_with("Class")
}

/// The kind with this name in this API version.
///
/// # Errors
/// The field that is wrong, and the reason.
pub(crate) fn find(name: &str, version: &str) -> Result<&'static Kind, (&'static str, String)> {
    let group = |version: &str| version.split_once('/').map(|(group, _)| group.to_owned());
    let known = KINDS.iter().find(|kind| kind.name == name);
    let right = known.and_then(|kind| kind.versions.split(' ').next());
    let is_custom = version.contains('.') && right.is_none_or(|it| group(it) != group(version));
    let reason = match (known, right) {
        (Some(kind), _) if kind.versions.split(' ').any(|it| it == version) => return Ok(kind),
        _ if name == "Kustomization" => NO_KUSTOMIZE.to_owned(),
        _ if is_custom => format!("the kind {name} does not exist in {version}"),
        (_, Some(right)) if version.contains("beta") || version.contains("alpha") => {
            return Err((
                "apiVersion",
                format!("{version} was removed from Kubernetes: use {right}"),
            ));
        }
        (_, Some(right)) => {
            return Err(("apiVersion", format!("must be {right} for a {name}, not {version}")));
        }
        (_, None) => match meant(name, &KINDS.iter().map(|kind| kind.name).collect::<Vec<_>>()) {
            Some(meant) => format!("this kind is unknown: did you mean {meant}?"),
            None => "this kind is not supported".to_owned(),
        },
    };
    Err(("kind", reason))
}

/// The kinds that have pods.
pub const WORKLOADS: [&str; 8] = [
    "CronJob",
    "DaemonSet",
    "Deployment",
    "Job",
    "Pod",
    "ReplicaSet",
    "ReplicationController",
    "StatefulSet",
];
