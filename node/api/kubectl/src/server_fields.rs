//! The fields that a request cannot set: identity, generation, the mark of deletion, and the parts that belong to
//! another subresource. Pure.

use serde_json::{Map, Value};
use swarm_kube::WORKLOADS;

use crate::resource::Target;
use crate::stored::{IDENTITY, copy_meta, entries, items, set, set_meta};

/// The built-in kinds with a generation, besides the workloads.
const WITH_GENERATION: &str = "CustomResourceDefinition EndpointSlice Ingress IngressClass NetworkPolicy \
    MutatingWebhookConfiguration PodDisruptionBudget PodTemplate PriorityClass ValidatingWebhookConfiguration";

/// Gives `new` the values of `old` in all fields that a request to `target` cannot change.
pub(crate) fn restore(target: &Target, new: &mut Value, old: Option<&Value>) {
    let before = old.unwrap_or_default();
    if matches!(&*target.part, "status" | "finalize") {
        let given = std::mem::replace(new, before.clone());
        copy_meta(new, &given, &["managedFields"]);
        match target.part == "status" {
            true => copy_status(target, new, &given),
            false => set(new, &["spec", "finalizers"], items(&given["spec"]["finalizers"]).into()),
        }
        return;
    }
    if target.resource.has_status() {
        set(new, &["status"], before["status"].clone());
    }
    if target.resource.kind() == "Namespace" {
        let mut all = items(&old.unwrap_or(new)["spec"]["finalizers"]).to_vec();
        if old.is_none() && !all.iter().any(|it| it == "kubernetes") {
            all.push("kubernetes".into());
        }
        set(new, &["spec", "finalizers"], all.into());
    }
    copy_meta(new, before, &IDENTITY);
    copy_meta(
        new,
        before,
        &["generation", "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink"],
    );
    for name in ["finalizers", "ownerReferences"] {
        let list = new["metadata"][name].clone();
        set_meta(new, name, list);
    }
}

/// Copies what the subresource `status` can change.
pub(crate) fn copy_status(target: &Target, new: &mut Value, given: &Value) {
    set(new, &["status"], given["status"].clone());
    match target.resource.kind() {
        _ if target.resource.custom().is_some() => {}
        // Labels of these kinds have effects.
        "Deployment" | "Namespace" | "Node" | "Pod" => copy_meta(new, given, &["annotations"]),
        _ => {
            // These labels decide what `--prune` and `stack rm` remove, or become settings of native objects.
            let has_effect = |key: &str| {
                ["swarm.", "com.docker.", "kubernetes.io/"].iter().any(|it| key.starts_with(it))
            };
            let kept = entries(&new["metadata"]["labels"]).filter(|it| has_effect(it.0));
            let free = entries(&given["metadata"]["labels"]).filter(|it| !has_effect(it.0));
            let all: Map<_, _> = kept.chain(free).map(|it| (it.0.clone(), it.1.clone())).collect();
            set_meta(new, "labels", Some(all).filter(|it| !it.is_empty()).into());
            copy_meta(new, given, &["annotations"]);
        }
    }
}

/// Sets the generation, which counts the changes outside of metadata and status.
pub(crate) fn count_generation(target: &Target, new: &mut Value, old: Option<&Value>) {
    let kind = target.resource.kind();
    if !kind.contains('.')
        && !WORKLOADS.contains(&kind)
        && !WITH_GENERATION.split(' ').any(|it| it == kind)
    {
        return set_meta(new, "generation", Value::Null);
    }
    let generation = old.map_or(1, |old| {
        let ignored =
            ["metadata", if target.resource.has_status() { "status" } else { "metadata" }];
        let is_annotated = kind == "Deployment"
            && target.part.is_empty()
            && old["metadata"]["annotations"] != new["metadata"]["annotations"];
        let is_changed = is_annotated || !is_equal_except(old, new, &ignored);
        old["metadata"]["generation"].as_u64().unwrap_or(1).saturating_add(is_changed.into())
    });
    set_meta(new, "generation", generation.into());
}

/// Whether two objects have the same fields, apart from the `ignored` ones.
pub(crate) fn is_equal_except(one: &Value, other: &Value, ignored: &[&str]) -> bool {
    let [one, other] = [one, other].map(|object| {
        object.as_object().into_iter().flatten().filter(|it| !ignored.contains(&it.0.as_str()))
    });
    one.eq(other)
}

/// Whether two objects differ only in these fields of the metadata.
pub(crate) fn differ_only_in(one: &Value, other: &Value, names: &[&str]) -> bool {
    is_equal_except(&one["metadata"], &other["metadata"], names)
        && is_equal_except(one, other, &["metadata"])
}
