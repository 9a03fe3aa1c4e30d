//! Links: the terms under which a record is indexed, so that a change finds the objects that it affects without a
//! scan. They are stored with the records, so their texts are part of the format.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::resource::Resources;

use crate::cursor::Cursor;
use crate::dependents;
use crate::kinds::WORKLOADS;
use crate::names::{Key, pod_name};
use crate::pod_template::{pod_labels, template};

/// The labels with the hash of a pod's template. Pods have them, but their templates do not.
pub(crate) const HASH_LABELS: [&str; 2] = ["pod-template-hash", "controller-revision-hash"];

/// The key and the value of a label.
pub(crate) type Label<'a> = (&'a String, &'a String);

/// The objects of a namespace.
pub fn inside(namespace: &str) -> String {
    format!("in {namespace}")
}

/// The objects that are marked for deletion.
pub const TERMINATING: &str = "terminating";
/// The objects that the cluster has created, and that no user has changed.
pub const PROVIDED: &str = "provided";
/// Followed by a uid: the objects that have this owner.
pub const OWNED_BY: &str = "owned by ";

/// The links that objects of any kind have.
pub fn of_json(key: &Key, object: &serde_json::Value) -> BTreeSet<String> {
    let metadata = &object["metadata"];
    let owners = metadata["ownerReferences"].as_array().into_iter().flatten();
    let mut links: BTreeSet<String> =
        owners.filter_map(|it| Some([OWNED_BY, it["uid"].as_str()?].concat())).collect();
    links.extend(metadata["deletionTimestamp"].is_string().then(|| TERMINATING.to_owned()));
    links.insert(inside(&key.namespace));
    links.extend(object.is_object().then(|| ADMITTED.to_owned()));
    links
}

/// Whether the cluster has created the object, and no user has changed it.
pub fn is_provided(spec: &swarm_model::resource::ResourceSpec) -> bool {
    spec.links.iter().any(|it| it == PROVIDED)
}

/// The objects of a set.
pub fn member_of(set: &str) -> String {
    format!("set {set}")
}

/// The objects that name the object `key`.
pub fn uses(key: &Key) -> String {
    format!("uses {key}")
}

/// The workloads whose pods have a label.
pub(crate) fn has(namespace: &str, (key, value): Label<'_>) -> String {
    format!("has {namespace} {key}={value}")
}

/// The Services and budgets that require a label, or none. Each has this link for only one of its labels.
pub(crate) fn selects(namespace: &str, label: Option<Label<'_>>) -> String {
    match label {
        Some((key, value)) => format!("selects {namespace} {key}={value}"),
        None => format!("selects {namespace}"),
    }
}

/// The Services that ask for a port of the nodes.
pub(crate) fn publishes(port: u16) -> String {
    format!("port {port}")
}

/// The claims that are named `STEM-NUMBER`, their users, and the StatefulSets that make such claims.
pub(crate) fn claims(namespace: &str, stem: &str) -> String {
    format!("claims {namespace} {stem}")
}

/// The name of a claim without its number, if it is named like the claims of a StatefulSet.
pub(crate) fn stem(claim: &str) -> Option<&str> {
    let (stem, number) = claim.rsplit_once('-')?;
    number.parse::<u32>().is_ok_and(|it| it.to_string() == number).then_some(stem)
}

/// The [`stem`] of the claims that a StatefulSet makes from a template.
pub(crate) fn stem_of(set: &str, template: &str) -> String {
    format!("{template}-{}", pod_name("StatefulSet", set).replace("-{{.Task.Index}}", ""))
}

/// The labels that the template of each selected pod must have; `None` if the object selects nothing.
pub(crate) fn required_labels(root: &Cursor<'_>) -> Option<BTreeMap<String, String>> {
    let mut labels = match root.key().kind.as_str() {
        "Service" => Some(root.get("spec.selector").map()).filter(|it| !it.is_empty())?,
        "PodDisruptionBudget" => root.get("spec.selector.matchLabels").map(),
        _ => return None,
    };
    labels.retain(|key, _| !HASH_LABELS.contains(&key.as_str()));
    Some(labels)
}

/// The link that the fewest records have. It takes as long as reading those records, for each link.
pub(crate) fn rarest(resources: &Resources, links: Vec<String>) -> Option<String> {
    let mut lists: Vec<_> = links.iter().map(|it| resources.linked(it)).collect();
    let at = (0..lists.len()).cycle().find(|at| lists[*at].next().is_none())?;
    links.get(at).cloned()
}

/// The objects that the object at `root` names.
pub(crate) fn references(root: &Cursor<'_>) -> BTreeSet<Key> {
    let mut found = BTreeSet::from_iter(dependents::owner(root));
    let mut add = |kind: &str, name: Cursor<'_>| {
        found.extend(name.non_empty().map(|it| Key::new(kind, &root.key().namespace, it)))
    };
    add(root.get("spec.scaleTargetRef.kind").str(), root.get("spec.scaleTargetRef.name"));
    let pod = template(root).get("spec");
    for container in ["initContainers", "containers"].iter().flat_map(|it| pod.get(it).items()) {
        for from in container.get("envFrom").items() {
            add("ConfigMap", from.get("configMapRef.name"));
            add("Secret", from.get("secretRef.name"));
        }
        for variable in container.get("env").items() {
            add("ConfigMap", variable.get("valueFrom.configMapKeyRef.name"));
            add("Secret", variable.get("valueFrom.secretKeyRef.name"));
        }
    }
    for volume in pod.get("volumes").items() {
        add("PersistentVolumeClaim", volume.get("persistentVolumeClaim.claimName"));
        for source in volume.get("projected.sources").items().into_iter().chain([volume]) {
            add("ConfigMap", source.get("configMap.name"));
            add("Secret", source.get("secret.secretName"));
            add("Secret", source.get("secret.name"));
        }
    }
    found
}

/// The [`claims`] links of a StatefulSet.
pub(crate) fn of_claim_templates(root: &Cursor<'_>) -> Vec<String> {
    let (key, templates) = (root.key(), root.get("spec.volumeClaimTemplates").items());
    templates
        .iter()
        .map(|it| claims(&key.namespace, &stem_of(&key.name, it.get("metadata.name").str())))
        .collect()
}

/// The links that follow from the object at `root`. `resources` only decides among the labels of a selector.
pub(crate) fn of(root: &Cursor<'_>, resources: &Resources) -> BTreeSet<String> {
    let Key { kind, namespace, name } = root.key();
    let named = references(root);
    let mut links: BTreeSet<String> = named.iter().map(uses).collect();
    let mounted = named.iter().filter(|it| it.kind == "PersistentVolumeClaim");
    links.extend(mounted.filter_map(|it| stem(&it.name)).map(|it| claims(namespace, it)));
    links.insert(inside(namespace));
    links.extend(of_claim_templates(root));
    if let Some(labels) = required_labels(root) {
        let all = labels.iter().map(|it| selects(namespace, Some(it))).collect();
        links.insert(rarest(resources, all).unwrap_or_else(|| selects(namespace, None)));
    }
    match kind.as_str() {
        "PersistentVolumeClaim" => links.extend(stem(name).map(|it| claims(namespace, it))),
        "Service" => {
            let is_published = root.get("spec.type").str() == "LoadBalancer";
            links.extend(is_published.then(|| LOAD_BALANCERS.to_owned()));
            for port in root.get("spec.ports").items() {
                links.extend(port.get("nodePort").port().map(publishes));
                links.extend(port.get("port").port().filter(|_| is_published).map(publishes));
            }
        }
        kind if WORKLOADS.contains(&kind) => {
            links.extend(pod_labels(root).iter().map(|it| has(namespace, it)))
        }
        _ => {}
    }
    links
}

/// The link of all Services of the type LoadBalancer.
pub(crate) const LOAD_BALANCERS: &str = "load-balancers";

/// Whether a record is indexed as a LoadBalancer. Versions before 0.11.0 did not do that.
pub fn is_load_balancer(spec: &swarm_model::resource::ResourceSpec) -> bool {
    spec.links.iter().any(|it| it == LOAD_BALANCERS)
}

/// The link of the records that have passed the write pipeline of version 0.10.0 or later.
const ADMITTED: &str = "admitted";

/// Whether a version before 0.10.0 has stored the record.
pub fn is_former(spec: &swarm_model::resource::ResourceSpec) -> bool {
    !spec.links.iter().any(|it| it == ADMITTED || it == PROVIDED)
}
