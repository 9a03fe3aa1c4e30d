//! The mark of deletion, and what keeps a marked object from being removed. Pure.

use serde_json::Value;
use swarm_model::resource::ResourceKey;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

use crate::stored::{items, set_meta, text};

/// The dependents lose their reference before the owner goes.
pub(crate) const ORPHAN: &str = "orphan";
/// The dependents are deleted before the owner goes.
pub(crate) const FOREGROUND: &str = "foregroundDeletion";
/// A claim waits for its pods, and then leaves its volume to the provisioner for deletion.
pub(crate) const DISCARD: &str = "swarm/discard-volume";
/// The finalizers of Kubernetes' own controllers. The cluster does their work as a part of each removal.
const BUILT_IN: [&str; 3] = [
    "batch.kubernetes.io/job-tracking",
    "kubernetes.io/pvc-protection",
    "service.kubernetes.io/load-balancer-cleanup",
];

/// The finalizers that hold an object.
pub(crate) fn of(object: &Value) -> Vec<&str> {
    items(&object["metadata"]["finalizers"])
        .iter()
        .map(text)
        .filter(|it| !BUILT_IN.contains(it))
        .collect()
}

/// Adds or removes a finalizer.
pub(crate) fn set(object: &mut Value, name: &str, is_wanted: bool) {
    let mut all = items(&object["metadata"]["finalizers"]).to_vec();
    if all.iter().any(|it| it == name) != is_wanted {
        all.retain(|it| it != name);
        all.extend(is_wanted.then(|| name.into()));
        set_meta(object, "finalizers", all.into());
    }
}

/// Marks an object for deletion. A later mark can only shorten the grace period.
pub(crate) fn mark(key: &ResourceKey, object: &mut Value, now: Timestamp, grace_seconds: u32) {
    let metadata = &object["metadata"];
    if metadata["deletionTimestamp"].is_null() {
        let generation = metadata["generation"].as_u64().map(|it| it.saturating_add(1));
        match key.kind == crate::definition::KIND {
            true => crate::custom::begin_deletion(object),
            false => set_meta(object, "generation", generation.into()),
        }
    } else if metadata["deletionGracePeriodSeconds"].as_u64() <= Some(grace_seconds.into()) {
        return;
    }
    let end = now.after(std::time::Duration::from_secs(grace_seconds.into()));
    set_meta(object, "deletionTimestamp", crate::protobuf::time(end).into());
    if key.kind != "Namespace" && key.kind != crate::definition::KIND {
        set_meta(object, "deletionGracePeriodSeconds", grace_seconds.into());
    }
}

/// Whether an object that is marked for deletion has to stay for now.
pub(crate) fn hold(view: &View, key: &ResourceKey, object: &Value) -> bool {
    !of(object).is_empty()
        || match &*key.kind {
            // The leader removes these, and an older leader would not.
            "Namespace" | "Pod" if !view.all_run("0.10.0") => false,
            "Namespace" => true,
            "Pod" => {
                object["metadata"]["deletionGracePeriodSeconds"] != 0
                    && crate::pods::lingers(view, key)
            }
            _ => false,
        }
}
