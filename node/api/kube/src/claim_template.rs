//! The names of the claims that StatefulSets make from their claim templates, like `data-db-0`.
//!
//! Such a claim is a directory in the template's volume, and only the StatefulSet's pod can mount it. This module
//! refuses other uses of the name, which would get different data. A StatefulSet with one pod can use a declared
//! claim instead.

use swarm_model::kind::Declaration as _;
use swarm_model::name::Name;
use swarm_model::volume::VolumeSpec;

use crate::cursor::Cursor;
use crate::links;
use crate::names::Key;
use crate::names::Names as _;
use crate::object_index::ObjectIndex;

const SET: &str = "StatefulSet";

/// The claim that the first pod of a StatefulSet has for a template.
pub(crate) fn first_claim(template: &Cursor<'_>) -> Key {
    let (set, name) = (template.key(), template.get("metadata.name").str());
    Key::new(
        "PersistentVolumeClaim",
        &set.namespace,
        &format!("{}-0", links::stem_of(&set.name, name)),
    )
}

/// Whether a StatefulSet mounts a declared [`first_claim`]. All its pods have the same mounts, so it must have
/// only one pod, and no data of its own yet.
pub(crate) fn may_adopt(world: &ObjectIndex<'_>, set: &Cursor<'_>, template: &Cursor<'_>) -> bool {
    set.get("spec.replicas").count().unwrap_or(1) <= 1
        && !crate::scaling::is_scaled(world, set)
        && world
            .volume(set.key(), &set.key().part(world.view, template.get("metadata.name").str()))
            .is_none()
}

/// Refuses a declared claim that has the name of a StatefulSet's claim. The StatefulSet's pod would not get the
/// declared claim's data.
pub(crate) fn check_name(world: &ObjectIndex<'_>, claim: &Cursor<'_>) {
    let key = claim.key();
    let sets = links::stem(&key.name)
        .into_iter()
        .flat_map(|it| world.linked(&links::claims(&key.namespace, it)));
    for set in sets {
        if set
            .get("spec.volumeClaimTemplates")
            .items()
            .iter()
            .any(|it| first_claim(it) == *key && may_adopt(world, &set, it))
        {
            return;
        }
    }

    if let Some((set, volume)) = source(world, &key.namespace, &key.name) {
        claim.get("metadata.name").refuse(format!(
            "not supported: {set} has a claim of this name in the volume {volume}, and its pods cannot use a \
             declared claim instead: rename one of the two, and move the data with `kubectl cp`"
        ));
    }
}

/// Reports a `claimName` that names a StatefulSet's claim. Returns whether the workload is refused. A stored
/// workload only gets a warning, and goes on waiting for a declared claim.
pub(crate) fn refuses_mount(world: &ObjectIndex<'_>, name: &Cursor<'_>) -> bool {
    if world.find("PersistentVolumeClaim", name, true).is_some() {
        return false;
    }
    let Some((set, volume)) = source(world, &name.key().namespace, name.str()) else {
        return false;
    };
    let reason = format!(
        "not supported: only the pod of {set} can mount the claim {}: use `kubectl cp` with that pod, or \
         `swarm volume export {volume}`",
        name.str()
    );
    if name.is_recorded() {
        name.warn(reason);
        return false;
    }
    name.refuse(reason);
    true
}

/// The title of the StatefulSet and the name of the volume that a claim of this name belongs to. The number of
/// replicas does not matter, because it can grow. The volume of a deleted StatefulSet still has its claims.
fn source(world: &ObjectIndex<'_>, namespace: &str, claim: &str) -> Option<(String, Name)> {
    let stem = links::stem(claim)?;
    let found = |set: &Key, template: &str| {
        (stem == links::stem_of(&set.name, template))
            .then(|| (set.title(), set.part(world.view, template)))
    };
    for set in world.linked(&links::claims(namespace, stem)) {
        for template in set.get("spec.volumeClaimTemplates").items() {
            if let Some(source) = found(set.key(), template.get("metadata.name").str()) {
                return Some(source);
            }
        }
    }
    stem.match_indices('-').find_map(|(at, _)| {
        let set = Key::new(SET, namespace, &stem[at + 1..]);
        let volumes = world.view.objects_owned_by(&set).filter_map(|it| VolumeSpec::of(&it.spec));
        volumes
            .filter(|it| it.released_at.is_none())
            .find_map(|it| found(&set, it.claim_template.as_deref()?))
    })
}
