//! The built-in roles. They are part of the program, so that an upgrade can add new resources to them.

use std::sync::{Arc, LazyLock};

use swarm_model::access::{ADMIN, Access, RoleName, Rule};

use crate::resources::RBAC;

const READ: &str = "get list watch";
const WRITE: &str = "create update patch delete deletecollection";

/// Verbs, API group and resources.
type Row = (&'static str, &'static str, &'static str);

const CORE: &str =
    "pods configmaps services persistentvolumeclaims replicationcontrollers serviceaccounts";
const APPS: &str = "deployments statefulsets daemonsets replicasets";
const SCALES: &str = "deployments/scale statefulsets/scale replicasets/scale";
const ROUTING: &str = "ingresses networkpolicies";
const TO_SITES: Row = ("get", "swarm", "sites/proxy");

/// Each role has its own rows and those of the roles before it.
const LADDER: [(&str, &[Row]); 5] = [
    (
        "metrics",
        &[
            (READ, "metrics.k8s.io", "pods nodes"),
            (READ, "", "nodes nodes/stats"),
            (READ, "swarm", "clusters"),
            (READ, "swarm", "sites hubs"),
        ],
    ),
    (
        "viewer",
        &[
            (READ, "", CORE),
            (READ, "", "pods/log events endpoints namespaces limitranges resourcequotas"),
            (READ, "", "persistentvolumes */status */scale"),
            (READ, "apps", "*"),
            (READ, "batch", "*"),
            (READ, "autoscaling", "*"),
            (READ, "policy", "*"),
            (READ, "swarm", "alerts"),
            (READ, "networking.k8s.io", "*"),
            (READ, "discovery.k8s.io", "endpointslices"),
            (READ, "events.k8s.io", "events"),
            (READ, "storage.k8s.io", "storageclasses"),
            (READ, "scheduling.k8s.io", "priorityclasses"),
            (READ, "swarm", "logsinks"),
            (READ, "swarm", "networks images"),
            (READ, "swarm", "fleets"),
            TO_SITES,
        ],
    ),
    (
        "operator",
        &[
            ("update patch", "apps", SCALES),
            ("update patch", "", "nodes replicationcontrollers/scale"),
            ("update", "apps", "deployments/rollout statefulsets/rollout daemonsets/rollout"),
            ("update", "batch", "jobs/rollout cronjobs/rollout"),
            ("delete", "", "pods"),
            ("create", "", "pods/eviction"),
            ("update", "swarm", "alerts"),
            ("update", "swarm", "fleets/rollout"),
        ],
    ),
    (
        "editor",
        &[
            (WRITE, "", CORE),
            (READ, "", "secrets"),
            (WRITE, "", "secrets persistentvolumeclaims/data"),
            ("get create", "", "pods/exec pods/attach pods/portforward"),
            ("get create update patch delete", "", "pods/proxy services/proxy"),
            (WRITE, "apps", APPS),
            (WRITE, "batch", "jobs cronjobs"),
            (WRITE, "autoscaling", "horizontalpodautoscalers"),
            (WRITE, "policy", "poddisruptionbudgets"),
            (WRITE, "networking.k8s.io", ROUTING),
            (READ, "coordination.k8s.io", "leases"),
            (WRITE, "coordination.k8s.io", "leases"),
            (WRITE, "events.k8s.io", "events"),
            (WRITE, "swarm", "networks images"),
            (WRITE, "swarm", "fleets"),
            ("create", "swarm", "builds images/pull images/push"),
            ("get", "swarm", "images/data registrylogins"),
        ],
    ),
    (
        "owner",
        &[
            (READ, RBAC, "roles rolebindings"),
            (WRITE, RBAC, "roles rolebindings"),
            ("list create delete", "", "serviceaccounts/token"),
            ("list", "swarm", "audit/tenant"),
            ("list create update delete", "swarm", "alertchannels/tenant"),
        ],
    ),
];

/// Kubernetes' names of built-in roles.
const ALIASES: [(&str, &str); 3] =
    [("view", "viewer"), ("edit", "editor"), ("cluster-admin", ADMIN)];

/// A name and its rules.
pub type BuiltIn = (&'static str, Arc<[Rule]>);

static BUILT_IN: LazyLock<Vec<BuiltIn>> = LazyLock::new(|| {
    let (mut rules, mut all) = (Vec::new(), Vec::new());
    for (name, rows) in LADDER {
        rules.extend(rows.iter().map(rule));
        all.push((name, rules[..].into()));
    }
    all.push((ADMIN, [rule(&("*", "*", "*"))].into()));
    all
});

fn rule((verbs, group, resources): &Row) -> Rule {
    let words = |text: &str| text.split(' ').map(str::to_owned).collect();
    Rule {
        verbs: words(verbs),
        groups: words(group),
        resources: words(resources),
        names: Vec::new(),
    }
}

/// The built-in roles, weakest first.
pub fn all() -> &'static [BuiltIn] {
    &BUILT_IN
}

/// The rules of the built-in role `name`.
pub fn built_in(name: &str) -> Option<&'static Arc<[Rule]>> {
    let name = ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, own)| own);
    all().iter().find(|(own, _)| *own == name).map(|(_, rules)| rules)
}

/// The rules of a built-in or stored role.
pub fn rules<'a>(access: &'a Access, role: &RoleName) -> Option<&'a Arc<[Rule]>> {
    let is_global = role.namespace.is_none();
    let found = built_in(&role.name).filter(|_| is_global).or_else(|| access.roles().get(role));
    found.or_else(|| (is_global && role.name == "system:auth-delegator").then(|| &*REVIEWS))
}

/// Lets a program check the tokens and the rights of its own clients.
static REVIEWS: LazyLock<Arc<[Rule]>> = LazyLock::new(|| {
    let rows = [
        ("create", "authentication.k8s.io", "tokenreviews"),
        ("create", "authorization.k8s.io", "subjectaccessreviews"),
    ];
    rows.iter().map(rule).collect()
});

/// The stored roles that extend `viewer`, `editor` and `owner`, usually to custom resources.
pub const EXTENSIONS: [&str; 3] =
    ["system:aggregate-to-view", "system:aggregate-to-edit", "system:aggregate-to-admin"];

/// The rules that a grant of `role` gives in addition to [`rules`].
pub(crate) fn extensions<'a>(
    access: &'a Access,
    role: &RoleName,
) -> impl Iterator<Item = &'a Arc<[Rule]>> {
    let count = match &*role.name {
        _ if role.namespace.is_some() => 0,
        "view" | "viewer" | "operator" => 1,
        "edit" | "editor" => 2,
        "owner" => 3,
        _ => 0,
    };
    let names = EXTENSIONS.into_iter().take(count);
    names.filter_map(|it| access.roles().get(&RoleName { namespace: None, name: it.to_owned() }))
}

/// Whether `rules` allow every action.
pub(crate) fn allow_everything(rules: &[Rule]) -> bool {
    let is_any = |list: &Vec<String>| list.iter().any(|it| it == "*");
    rules.iter().any(|it| {
        it.names.is_empty() && [&it.verbs, &it.groups, &it.resources].into_iter().all(is_any)
    })
}

/// Whether `rules` are those of `viewer` or `operator`, which see no [values](crate::values).
pub(crate) fn hide_values(rules: &[Rule]) -> bool {
    let is_same = |own: &Arc<[Rule]>| std::ptr::eq(&**own, rules) || **own == *rules;
    ["viewer", "operator"].into_iter().filter_map(built_in).any(is_same)
}

/// What a grant for sites implies.
pub(crate) static PROXY: LazyLock<Arc<[Rule]>> = LazyLock::new(|| [rule(&TO_SITES)].into());

/// What a hub sees of a site outside of its tenants.
pub(crate) static OUTLINE: LazyLock<Arc<[Rule]>> = LazyLock::new(|| {
    [
        (READ, "", "nodes nodes/stats"),
        (READ, "metrics.k8s.io", "nodes"),
        (READ, "swarm", "clusters hubs"),
    ]
    .iter()
    .map(rule)
    .collect()
});

/// Maximum number of combinations of verb, group, resource and name in rules that are compared with others.
pub(crate) const COMBINATIONS_MAX: usize = 20_000;

pub(crate) fn combinations(rules: &[Rule]) -> usize {
    let size = |it: &Rule| {
        let lists = [&it.verbs, &it.groups, &it.resources, &it.names];
        lists.iter().map(|list| list.len().max(1)).fold(1, usize::saturating_mul)
    };
    rules.iter().map(size).fold(0, usize::saturating_add)
}

/// Allows reading the kinds that have values.
pub(crate) static VALUES: LazyLock<Arc<[Rule]>> = LazyLock::new(|| {
    let core = "pods configmaps replicationcontrollers */status";
    [(READ, "", core), (READ, "apps batch", "*")].iter().map(rule).collect()
});
