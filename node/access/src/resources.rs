//! The verbs and resources that rules name. Native objects have the names under which kubectl shows them.

use swarm_model::kind::Kind;

/// Reads one object.
pub const GET: &str = "get";
/// Reads all objects of a kind.
pub const LIST: &str = "list";
/// Follows changes.
pub const WATCH: &str = "watch";
/// Creates an object, or opens a session.
pub const CREATE: &str = "create";
/// Replaces an object.
pub const UPDATE: &str = "update";
/// Changes a part of an object.
pub const PATCH: &str = "patch";
/// Removes one object.
pub const DELETE: &str = "delete";
/// Removes the objects that match a selector.
pub const DELETE_COLLECTION: &str = "deletecollection";
/// The verbs that change nothing.
pub const READS: [&str; 3] = [GET, LIST, WATCH];
/// The other verbs.
pub const WRITES: [&str; 5] = [CREATE, UPDATE, PATCH, DELETE, DELETE_COLLECTION];

/// The API group of roles and bindings.
pub const RBAC: &str = "rbac.authorization.k8s.io";

/// The second API group of events.
pub(crate) const EVENTS_GROUP: &str = "events.k8s.io";

/// A kind of object, or a part of one, as rules name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resource {
    /// The API group; empty for the core group.
    pub group: &'static str,
    /// The plural, followed by the subresource if there is one.
    pub name: &'static str,
    /// Whether each object is in a namespace.
    pub is_namespaced: bool,
}

macro_rules! resources {
    ($($(#[$doc:meta])* $id:ident = $group:expr, $name:literal, $is_namespaced:literal;)*) => {
        $($(#[$doc])* pub const $id: Resource =
            Resource { group: $group, name: $name, is_namespaced: $is_namespaced };)*
        /// All resources of the native API.
        pub const ALL: &[Resource] = &[$($id),*];
    };
}

resources! {
    /// Services.
    SERVICES = "apps", "deployments", true;
    /// The number of replicas of a service.
    SCALE = "apps", "deployments/scale", true;
    /// Restarts, rollbacks, pauses and runs of a service.
    ROLLOUT = "apps", "deployments/rollout", true;
    /// Tasks and standalone containers.
    TASKS = "", "pods", true;
    /// The output of tasks.
    LOGS = "", "pods/log", true;
    /// Programs in tasks, and the files of tasks.
    EXEC = "", "pods/exec", true;
    /// The input of tasks.
    ATTACH = "", "pods/attach", true;
    /// Connections to the ports of tasks.
    FORWARD = "", "pods/portforward", true;
    /// The replacement of a task within its disruption budget.
    EVICTION = "", "pods/eviction", true;
    /// The processes of tasks, and their use of processor and memory.
    USAGE = "metrics.k8s.io", "pods", true;
    /// Configs.
    CONFIGS = "", "configmaps", true;
    /// Secrets.
    SECRETS = "", "secrets", true;
    /// Volumes.
    VOLUMES = "", "persistentvolumeclaims", true;
    /// The files of volumes.
    VOLUME_DATA = "", "persistentvolumeclaims/data", true;
    /// Balancers.
    BALANCERS = "", "services", true;
    /// Networks.
    NETWORKS = "swarm", "networks", true;
    /// Events.
    EVENTS = "", "events", true;
    /// Problems, alerts, silences and the settings of rules.
    ALERTS = "swarm", "alerts", true;
    /// The receivers of alerts, and the settings of messages.
    ALERT_CHANNELS = "swarm", "alertchannels", false;
    /// The receivers of a tenant's own alerts.
    TENANT_CHANNELS = "swarm", "alertchannels/tenant", true;
    /// Stands for the objects of a request that may change several kinds.
    OBJECTS = "swarm", "objects", true;
    /// Service accounts.
    SERVICE_ACCOUNTS = "", "serviceaccounts", true;
    /// The credentials of service accounts.
    SERVICE_TOKENS = "", "serviceaccounts/token", true;
    /// The roles of a namespace.
    ROLES = RBAC, "roles", true;
    /// The grants in a namespace.
    GRANTS = RBAC, "rolebindings", true;
    /// Users.
    USERS = "swarm", "users", false;
    /// The credentials of users.
    CREDENTIALS = "swarm", "credentials", false;
    /// The roles of the cluster.
    CLUSTER_ROLES = RBAC, "clusterroles", false;
    /// The grants for the whole cluster.
    CLUSTER_GRANTS = RBAC, "clusterrolebindings", false;
    /// Nodes.
    NODES = "", "nodes", false;
    /// The disks, clocks and network paths of nodes.
    NODE_STATS = "", "nodes/stats", false;
    /// The programs of nodes.
    PROGRAMS = "swarm", "upgrades", false;
    /// The cluster's settings, status and certificate authority.
    CLUSTER = "swarm", "clusters", false;
    /// Join tokens.
    JOIN_TOKENS = "swarm", "jointokens", false;
    /// Backups, which contain the cluster's keys.
    BACKUPS = "swarm", "backups", false;
    /// Log sinks. Only admins change them, whatever a rule says.
    LOG_SINKS = "swarm", "logsinks", false;
    /// The recovery from a lost majority.
    RECOVERY = "swarm", "recoveries", false;
    /// The settings of namespaces.
    NAMESPACES = "", "namespaces", false;
    /// The audit log.
    AUDIT = "swarm", "audit", false;
    /// The entries of the audit log that belong to a tenant.
    TENANT_AUDIT = "swarm", "audit/tenant", true;
    /// Images and their tags.
    IMAGES = "swarm", "images", false;
    /// The layers of images.
    IMAGE_DATA = "swarm", "images/data", false;
    /// Downloads from registries.
    PULL = "swarm", "images/pull", false;
    /// Uploads to registries.
    PUSH = "swarm", "images/push", false;
    /// Builds of images.
    BUILDS = "swarm", "builds", false;
    /// The registry logins of the cluster and of its machines.
    LOGINS = "swarm", "registrylogins", false;
    /// The sites of a hub.
    SITES = "swarm", "sites", false;
    /// Requests to sites. `get` makes the caller's other rights in the same place apply there.
    SITE_PROXY = "swarm", "sites/proxy", true;
    /// The tokens with which sites join.
    SITE_TOKENS = "swarm", "sitetokens", false;
    /// The hub of a site, and the rights that it has there.
    HUBS = "swarm", "hubs", false;
    /// Bundles and their receipts.
    BUNDLES = "swarm", "bundles", false;
    /// Fleets and their releases.
    FLEETS = "swarm", "fleets", true;
    /// Pauses, resumptions and rollbacks of a fleet.
    FLEET_ROLLOUT = "swarm", "fleets/rollout", true;
}

/// The classes that objects of any namespace name.
pub(crate) const CLASSES: [Resource; 3] = [
    Resource { group: "storage.k8s.io", name: "storageclasses", is_namespaced: false },
    Resource { group: "networking.k8s.io", name: "ingressclasses", is_namespaced: false },
    Resource { group: "scheduling.k8s.io", name: "priorityclasses", is_namespaced: false },
];

/// The resources that a hub never changes on a site.
pub(crate) const OF_FEDERATION: [Resource; 6] =
    [SITES, SITE_TOKENS, HUBS, BUNDLES, FLEETS, FLEET_ROLLOUT];

/// The resources that each tenant has for itself. All other namespaces share those of the cluster.
pub const OF_TENANTS: [Resource; 6] = [IMAGES, IMAGE_DATA, PULL, PUSH, BUILDS, LOGINS];

/// The resource of a native kind.
pub const fn of_kind(kind: Kind) -> Resource {
    match kind {
        Kind::Cluster => CLUSTER,
        Kind::Node => NODES,
        Kind::Service => SERVICES,
        Kind::Task => TASKS,
        Kind::Config => CONFIGS,
        Kind::Token => JOIN_TOKENS,
        Kind::Secret => SECRETS,
        Kind::Volume => VOLUMES,
        Kind::Network => NETWORKS,
        Kind::Balancer => BALANCERS,
        Kind::Resource => OBJECTS,
    }
}

/// The resource for a word of the command line: a native noun such as `service`, or a name from [`ALL`].
pub fn of_word(word: &str) -> Option<Resource> {
    let kind = Kind::ALL.into_iter().find(|kind| kind.to_string() == word);
    kind.map(of_kind).or_else(|| match word {
        "container" => Some(TASKS),
        "logs" => Some(LOGS),
        "exec" | "cp" => Some(EXEC),
        "attach" => Some(ATTACH),
        "forward" => Some(FORWARD),
        "grant" => Some(GRANTS),
        _ => ALL
            .iter()
            .copied()
            .find(|it| it.name == word || it.name.strip_suffix('s') == Some(word)),
    })
}

/// The plural of a Kubernetes kind, such as `ingresses` for `Ingress`.
pub fn plural(kind: &str) -> String {
    let name = kind.to_lowercase();
    match name.strip_suffix('y').filter(|stem| stem.ends_with(['c', 't'])) {
        Some(stem) => format!("{stem}ies"),
        None if name == "endpoints" => name,
        None if name.ends_with('s') => name + "es",
        None => name + "s",
    }
}

/// The built-in kinds of Kubernetes: the API group, the plurals with namespaces, and those without.
const KUBERNETES: [(&str, &str, &str); 23] = [
    ("*", "*", ""),
    ("", "pods services configmaps secrets persistentvolumeclaims serviceaccounts", "nodes"),
    (
        "",
        "replicationcontrollers endpoints events limitranges resourcequotas podtemplates",
        "namespaces persistentvolumes",
    ),
    ("apps", "deployments statefulsets daemonsets replicasets controllerrevisions", ""),
    ("batch", "jobs cronjobs", ""),
    ("autoscaling", "horizontalpodautoscalers", ""),
    ("policy", "poddisruptionbudgets", ""),
    ("networking.k8s.io", "ingresses networkpolicies", "ingressclasses"),
    ("discovery.k8s.io", "endpointslices", ""),
    (
        "storage.k8s.io",
        "csistoragecapacities",
        "storageclasses csidrivers csinodes volumeattachments",
    ),
    ("certificates.k8s.io", "", "certificatesigningrequests"),
    ("authentication.k8s.io", "", "tokenreviews selfsubjectreviews"),
    (
        "authorization.k8s.io",
        "localsubjectaccessreviews",
        "subjectaccessreviews selfsubjectaccessreviews selfsubjectrulesreviews",
    ),
    ("coordination.k8s.io", "leases", ""),
    (EVENTS_GROUP, "", ""),
    ("metrics.k8s.io", "", ""),
    (
        "admissionregistration.k8s.io",
        "",
        "validatingadmissionpolicies validatingadmissionpolicybindings",
    ),
    ("node.k8s.io", "", "runtimeclasses"),
    ("apiextensions.k8s.io", "", "customresourcedefinitions"),
    ("apiregistration.k8s.io", "", "apiservices"),
    (
        "admissionregistration.k8s.io",
        "",
        "mutatingwebhookconfigurations validatingwebhookconfigurations",
    ),
    ("scheduling.k8s.io", "", "priorityclasses"),
    (RBAC, "roles rolebindings", "clusterroles clusterrolebindings"),
];

fn has(words: &str, word: &str) -> bool {
    !word.is_empty() && words.contains(word) && words.split(' ').any(|it| it == word)
}

/// The API group of a built-in kind of Kubernetes.
pub fn group_of(plural: &str) -> Option<&'static str> {
    KUBERNETES.iter().find(|it| has(it.1, plural) || has(it.2, plural)).map(|it| it.0)
}

/// Whether an API group is closed to custom resources.
pub fn is_built_in(group: &str) -> bool {
    !group.contains('.') || KUBERNETES.iter().any(|it| it.0 == group)
}

/// Whether the objects of a built-in resource have namespaces. Unknown resources do.
pub fn is_namespaced(plural: &str) -> bool {
    !KUBERNETES.iter().any(|it| has(it.2, plural))
        && !ALL.iter().any(|it| it.name == plural && !it.is_namespaced)
}
