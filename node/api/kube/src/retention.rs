//! The volumes whose files stay when their claims are deleted.
//!
//! Kubernetes copies the reclaim policy of a storage class to each volume, so the policy outlives the class. Here
//! the volume is marked as retained with the next change of its claim, at the latest when the class is deleted.

use std::collections::BTreeSet;

use swarm_model::kind::{Kind, ObjectSpec};
use swarm_model::name::Name;
use swarm_model::view::View;
use swarm_model::volume::VolumeSpec;

use crate::cursor::Cursor;
use crate::names::Key;
use crate::names::Names as _;
use crate::object_index::ObjectIndex;
use crate::state::Changes;

/// The finalizer that Kubernetes puts on every claim. It only waits for the claim's pods.
const PROTECTION: &str = "kubernetes.io/pvc-protection";

/// Whether a volume keeps its files when its claim is deleted.
pub fn is_retained(view: &View, volume: &VolumeSpec) -> bool {
    let world = ObjectIndex::new(view);
    volume.retained.is_some()
        || match &volume.owner.resource {
            Some(owner) => retained(&world, owner).contains(&volume.name),
            // An imported volume has no owner.
            None => world
                .of_kind("StatefulSet", None)
                .iter()
                .any(|it| retained(&world, it.key()).contains(&volume.name)),
        }
}

/// The volumes of the claim or StatefulSet `key` that are retained.
fn retained(world: &ObjectIndex<'_>, key: &Key) -> BTreeSet<Name> {
    let claims = match (key.kind.as_str(), world.get(key)) {
        ("PersistentVolumeClaim", Some(root)) => vec![(key.native(world.view), root)],
        ("StatefulSet", Some(root)) => {
            let templates = root.get("spec.volumeClaimTemplates").items().into_iter();
            templates.map(|it| (key.part(world.view, it.get("metadata.name").str()), it)).collect()
        }
        _ => return BTreeSet::new(),
    };
    // A user may have changed the policy of the PersistentVolume that stands for the claim's volume.
    let is_kept = |name: &str| {
        let shown = Key::new(
            "PersistentVolume",
            "",
            &crate::binding::provisioned_name(&key.namespace, name),
        );
        world
            .get(&shown)
            .is_some_and(|it| it.get("spec.persistentVolumeReclaimPolicy").str() == "Retain")
    };
    let is_changed = |claim: &Cursor<'_>| match key.kind.as_str() {
        "StatefulSet" => {
            let stem = crate::links::stem_of(&key.name, claim.get("metadata.name").str());
            let all = world
                .of_kind("PersistentVolume", None)
                .into_iter()
                .filter_map(|it| crate::binding::provisioned_for(&it.key().name));
            all.filter(|it| crate::links::stem(&it.name) == Some(&stem)).any(|it| is_kept(&it.name))
        }
        _ => is_kept(&key.name),
    };
    let classes = retaining_classes(world);
    let is_marked = |name: &Name| world.volume(key, name).is_some_and(|it| it.retained.is_some());
    claims
        .into_iter()
        .filter(|(name, claim)| is_marked(name) || keeps(&classes, claim) || is_changed(claim))
        .map(|(name, _)| name)
        .collect()
}

/// The storage classes with the reclaim policy `Retain`.
pub(crate) fn retaining_classes<'a>(world: &'a ObjectIndex<'_>) -> Vec<Cursor<'a>> {
    let mut classes = world.of_kind("StorageClass", None);
    classes.retain(|class| class.get("reclaimPolicy").str() == "Retain");
    classes
}

/// Whether a claim is of one of `classes`, or has a finalizer that would keep it in Kubernetes.
pub(crate) fn keeps(classes: &[Cursor<'_>], claim: &Cursor<'_>) -> bool {
    let is_its_class = |class: &Cursor<'_>| match claim.get("spec.storageClassName").text() {
        Some(name) => class.key().name == name,
        None => crate::storage_class::is_default(class),
    };
    classes.iter().any(is_its_class)
        || claim.get("metadata.finalizers").texts().iter().any(|it| *it != PROTECTION)
}

/// Marks the volumes of the objects `keys` that are retained before or after a request.
pub(crate) fn mark(
    before: &ObjectIndex<'_>,
    after: &ObjectIndex<'_>,
    keys: &BTreeSet<Key>,
    changes: &mut Changes,
) {
    for key in keys {
        for name in retained(before, key).union(&retained(after, key)) {
            if !changes.objects.iter().any(|it| it.kind() == Kind::Volume && it.name() == name) {
                let unmarked = before
                    .volume(key, name)
                    .filter(|it| it.retained.is_none() && it.released_at.is_none());
                changes.objects.extend(unmarked.map(|it| it.clone().into()));
            }
            for object in &mut changes.objects {
                if let ObjectSpec::Volume(volume) = object
                    && volume.name == *name
                {
                    volume.retained = Some("true".to_owned());
                }
            }
        }
    }
}

/// Warns that `swarm apply` removes the object `key` without the files that its policy would delete.
pub(crate) fn warn_of_kept_files(world: &ObjectIndex<'_>, key: &Key) {
    let Some(root) = world.get(key) else { return };
    let deletes = match key.kind.as_str() {
        "PersistentVolumeClaim" => crate::binding::has_native(world, key, false),
        "StatefulSet" => {
            root.get("spec.persistentVolumeClaimRetentionPolicy.whenDeleted").str() == "Delete"
        }
        _ => false,
    };
    if deletes && retained(world, key).is_empty() {
        root.warn("its files stay despite the policy Delete: remove them with `swarm volume rm`");
    }
}
