//! The entries of API discovery: every resource and subresource, by API version.

use std::cmp::Reverse;

use serde_json::{Value, json};
use swarm_model::view::View;

use crate::resource::Resource;

const SHORT_NAMES: &str = "ConfigMap=cm CronJob=cj CustomResourceDefinition=crd CustomResourceDefinition=crds \
    DaemonSet=ds Deployment=deploy Endpoints=ep Event=ev HorizontalPodAutoscaler=hpa Ingress=ing \
    LimitRange=limits Namespace=ns NetworkPolicy=netpol Node=no PersistentVolume=pv PersistentVolumeClaim=pvc \
    Pod=po PodDisruptionBudget=pdb PriorityClass=pc ReplicaSet=rs ReplicationController=rc ResourceQuota=quota \
    Service=svc ServiceAccount=sa StatefulSet=sts StorageClass=sc CertificateSigningRequest=csr";
const CATEGORIES: &str = "Pod=all Service=all DaemonSet=all Job=all CronJob=all HorizontalPodAutoscaler=all \
    Deployment=all StatefulSet=all ReplicaSet=all ReplicationController=all APIService=api-extensions \
    CustomResourceDefinition=api-extensions MutatingWebhookConfiguration=api-extensions \
    ValidatingWebhookConfiguration=api-extensions";
/// What has no stored objects: the API version, the name, the kind and the verbs. A kind of another API version
/// begins with that version. Without it, `kubectl drain` deletes pods instead of evicting them.
const VIRTUAL: &str = "\
v1 namespaces/finalize Namespace update
v1 nodes/proxy NodeProxyOptions get
v1 pods/attach PodAttachOptions create get
v1 pods/ephemeralcontainers Pod get patch update
v1 pods/eviction policy/v1/Eviction create
v1 pods/exec PodExecOptions create get
v1 pods/log Pod get
v1 pods/portforward PodPortForwardOptions create get
v1 pods/proxy PodProxyOptions create delete get patch update
v1 serviceaccounts/token authentication.k8s.io/v1/TokenRequest create
v1 services/proxy ServiceProxyOptions create delete get patch update
authentication.k8s.io/v1 selfsubjectreviews SelfSubjectReview create
authentication.k8s.io/v1 tokenreviews TokenReview create
authorization.k8s.io/v1 localsubjectaccessreviews LocalSubjectAccessReview create
authorization.k8s.io/v1 selfsubjectaccessreviews SelfSubjectAccessReview create
authorization.k8s.io/v1 selfsubjectrulesreviews SelfSubjectRulesReview create
authorization.k8s.io/v1 subjectaccessreviews SubjectAccessReview create
metrics.k8s.io/v1beta1 nodes NodeMetrics get list
metrics.k8s.io/v1beta1 pods PodMetrics get list";

/// The resources that a cluster serves.
pub(crate) struct Catalog(Vec<Resource>);

/// The group and the version within it.
pub(crate) fn split(version: &str) -> (&str, &str) {
    version.split_once('/').unwrap_or(("", version))
}

/// Sorts versions as Kubernetes does: `v2`, `v1`, `v2beta1`, `v1alpha1`, and then all other names.
fn rank(version: &str) -> Reverse<Option<[u32; 3]>> {
    Reverse(version.strip_prefix('v').and_then(|rest| {
        let staged = [(0, "alpha"), (1, "beta")]
            .into_iter()
            .find_map(|it| Some((it.0, rest.split_once(it.1)?)));
        let (stage, (major, minor)) = staged.unwrap_or((2, (rest, "0")));
        Some([stage, major.parse().ok()?, minor.parse().ok()?])
    }))
}

fn entry(name: &str, kind: &str, is_namespaced: bool, verbs: &str) -> Value {
    let verbs: Value = verbs.split(' ').collect();
    let mut entry =
        json!({"name": name, "singularName": "", "namespaced": is_namespaced, "verbs": verbs});
    for (field, value) in ["kind", "version", "group"].into_iter().zip(kind.rsplit('/')) {
        entry[field] = value.into();
    }
    entry
}

fn main_entry(it: &Resource) -> Value {
    let verbs = match it.kind() {
        "Node" => "get list patch update watch",
        _ if it.is_derived() => "get list watch",
        _ if it.custom().is_some() => "delete deletecollection get list patch create update watch",
        _ if it.has_collection_delete() => {
            "create delete deletecollection get list patch update watch"
        }
        _ => "create delete get list patch update watch",
    };
    let mut entry = entry(it.plural(), it.object_kind(), it.is_namespaced(), verbs);
    let given = |field| it.definition().and_then(|it| it.names.all.get(field)).cloned();
    entry["singularName"] = given("singular").unwrap_or_else(|| it.kind().to_lowercase().into());
    for (field, table) in [("shortNames", SHORT_NAMES), ("categories", CATEGORIES)] {
        let own = table.split(' ').filter_map(|row| row.strip_prefix(it.kind())?.strip_prefix('='));
        let words = given(field).unwrap_or_else(|| own.collect());
        if words.get(0).is_some() {
            entry[field] = words;
        }
    }
    entry
}

impl Catalog {
    pub(crate) fn of(view: &View) -> Self {
        Self(Resource::all(view))
    }

    /// All API versions. Clients resolve a name to its first match, so built-in groups come first, and in each
    /// group the preferred version.
    pub(crate) fn versions(&self) -> Vec<&str> {
        let stored = self.0.iter().map(|it| (it.custom().is_some(), it.version()));
        let all =
            stored.chain(VIRTUAL.lines().filter_map(|it| Some((false, it.split_once(' ')?.0))));
        let mut sorted = std::collections::BTreeSet::new();
        sorted.extend(all.map(|(is_custom, it)| (is_custom, split(it).0, rank(split(it).1), it)));
        sorted.into_iter().map(|it| it.3).collect()
    }

    /// Each kind once, in its preferred version.
    pub(crate) fn preferred(&self) -> Vec<&Resource> {
        let is_candidate = |it: &&Resource| {
            it.custom().is_some()
                || Resource::built_in(it.kind()).is_some_and(|own| own.version() == it.version())
        };
        let mut all: Vec<&Resource> = Vec::new();
        // The versions of a custom kind follow each other.
        for it in self.0.iter().filter(is_candidate) {
            match all.last_mut().filter(|last| last.kind() == it.kind()) {
                Some(last) if rank(it.group().1) < rank(last.group().1) => *last = it,
                Some(_) => {}
                None => all.push(it),
            }
        }
        all
    }

    /// The `APIResource` of each resource and subresource in an API version.
    pub(crate) fn entries(&self, version: &str) -> Vec<Value> {
        let mut all = Vec::new();
        for it in self.0.iter().filter(|it| it.version() == version) {
            let part = |name, kind| {
                entry(
                    &format!("{}/{name}", it.plural()),
                    kind,
                    it.is_namespaced(),
                    "get patch update",
                )
            };
            all.push(main_entry(it));
            all.extend(it.has_status().then(|| part("status", it.object_kind())));
            all.extend(it.has_scale().then(|| part("scale", "autoscaling/v1/Scale")));
        }
        for row in VIRTUAL.lines().filter_map(|it| it.strip_prefix(version)?.strip_prefix(' ')) {
            let mut words = row.splitn(3, ' ');
            let [name, kind, verbs] = [(); 3].map(|()| words.next().unwrap_or_default());
            let plural = name.split('/').next().unwrap_or_default();
            all.push(entry(name, kind, swarm_access::resources::is_namespaced(plural), verbs));
        }
        all
    }
}
