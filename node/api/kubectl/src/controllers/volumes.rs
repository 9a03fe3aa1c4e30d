//! Records in a PersistentVolume what [`binding`] has decided: its claim and its phase. The `claimRef` keeps a
//! released volume from other claims, and a finalizer keeps a bound volume from being deleted.

use std::time::Duration;

use swarm_kube::binding;
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::view::View;

use crate::claims::{self, CLAIM};
use crate::node::Node;
use crate::reply::Error;
use crate::stored::{self, items, set};
use crate::{current, deletion, show, store};

const VOLUME: &str = "PersistentVolume";
const PROTECTION: &str = "kubernetes.io/pv-protection";

pub(super) fn wakes(view: &View, changed: &Resource) -> Vec<ResourceKey> {
    let key = &changed.spec.key;
    let name = match (key.kind.as_str(), binding::linked_name(&changed.spec)) {
        (VOLUME, _) => key.name.clone(),
        (CLAIM, Some("")) => binding::provisioned_name(&key.namespace, &key.name),
        (CLAIM, Some(name)) => name.to_owned(),
        (CLAIM, None) => {
            return view.resources.of_kind(VOLUME, None).map(|it| it.spec.key.clone()).collect();
        }
        _ => return Vec::new(),
    };
    vec![ResourceKey::new(VOLUME, "", &name)]
}

/// What would be shown for a native volume without its stored copy `key`; `None` if its claim is gone.
fn derived(node: &Node, view: &View, key: &ResourceKey) -> Option<serde_json::Value> {
    let claim = deletion::target_of(view, &binding::provisioned_for(&key.name)?)?;
    let snapshot = current::snapshot(&node.0.replica().applied(), &claim);
    show::find(&snapshot, &deletion::target_of(view, key)?)
}

pub(super) async fn reconcile(
    node: &Node,
    view: &View,
    key: &ResourceKey,
) -> Result<Option<Duration>, Error> {
    let Some(volume) = view.resources.get(key) else { return Ok(None) };
    let (claim, old) = (binding::claim_of(view, &key.name), stored::body(volume));
    let mut finalizers = items(&old["metadata"]["finalizers"]).to_vec();
    let is_protected = finalizers.iter().any(|it| it == PROTECTION);
    if claim.is_none() && is_protected {
        return deletion::finalize(node, volume, PROTECTION).await.map(|()| None);
    }
    let (mut new, uid) = (old.clone(), stored::text(&old["spec"]["claimRef"]["uid"]));
    let is_provisioned = binding::provisioned_for(&key.name).is_some();
    let shown = derived(node, view, key);
    // The volume may have moved.
    if let Some(place) = shown.as_ref().and_then(|it| it["spec"].get("nodeAffinity")) {
        set(&mut new, &["spec", "nodeAffinity"], place.clone());
    }
    let phase = match (claim, old["spec"]["persistentVolumeReclaimPolicy"].as_str()) {
        (Some(claim), _) => {
            set(&mut new, &["spec", "claimRef"], claims::reference(&stored::object(claim)));
            finalizers.extend(
                (!is_protected && !stored::is_terminating(volume)).then(|| PROTECTION.into()),
            );
            stored::set_meta(&mut new, "finalizers", finalizers.into());
            "Bound"
        }
        (None, _) if uid.is_empty() => "Available",
        // The claim of a StatefulSet has no record.
        (None, _) if shown.is_some() => "Bound",
        (None, None | Some("Retain")) => "Released",
        (None, Some(_))
            if is_provisioned
                && stored::text(&old["spec"]["local"]["path"]).starts_with("volumes/") =>
        {
            return deletion::delete_all(node, view, vec![volume.clone()]).await.map(|()| None);
        }
        (None, Some(_)) if binding::is_discarded(view, key) => "Released",
        // As in Kubernetes, nothing deletes files that an administrator has provided.
        (None, Some(_)) => "Failed",
    };
    set(&mut new, &["status", "phase"], phase.into());
    if new != old {
        store::amend(node, volume, new).await?;
    }
    Ok(None)
}
