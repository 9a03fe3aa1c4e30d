//! Translates PersistentVolumeClaims into volumes, or into the directories of PersistentVolumes.

use swarm_model::kind::{Kind, ObjectSpec};
use swarm_model::name::Name;
use swarm_model::volume::VolumeSpec;

use crate::claim_template;
use crate::cursor::Cursor;
use crate::finding::MISSING;
use crate::links;
use crate::names::Names as _;
use crate::native::{Native, labels};
use crate::object_index::ObjectIndex;
use crate::quantity;
use crate::selector::selects;
use crate::state::DELETION_CANCELLED;

const CLAIM: &str = "PersistentVolumeClaim";

/// The native volume for a claim; empty if the claim is bound to a PersistentVolume.
pub(crate) fn volume(world: &ObjectIndex<'_>, root: &Cursor<'_>) -> Vec<Native> {
    claim_template::check_name(world, root);
    let modes = root.get("spec.accessModes");
    if modes.texts().iter().any(|mode| mode.ends_with("Many")) {
        modes.warn("only pods on one node share the data");
    }
    if let Some(volume) = bound(world, root) {
        let others = world.of_kind(CLAIM, None);
        let shares = |other: &&Cursor<'_>| {
            other.key() < root.key()
                && bound(world, other).is_some_and(|it| it.key() == volume.key())
        };
        if let Some(other) = others.iter().find(shares) {
            let (volume, other) = (volume.key().title(), other.key().title());
            root.get("spec.volumeName")
                .refuse(format!("is required: {volume} is already bound to {other}"));
        }
        return Vec::new();
    }
    let name = root.key().native(world.view);
    check_released(world, root, &name);
    let spec = VolumeSpec { released_at: None, ..VolumeSpec::new(name, labels(root)) };
    vec![Native::Object(spec.into())]
}

/// Handles a claim or a StatefulSet whose volume is being deleted. A new claim or StatefulSet is refused, because
/// it must not get the old data. Applying an existing claim again cancels the deletion: the volume is declared
/// again without `released_at`, which marks it for removal, so the claim keeps its data.
pub(crate) fn check_released(world: &ObjectIndex<'_>, root: &Cursor<'_>, volume: &Name) {
    let is_released = world.volume(root.key(), volume).is_some_and(|it| it.released_at.is_some());
    if !is_released || root.is_recorded() {
        return;
    }
    let name = root.get("metadata.name");
    if world.view.resources.get(root.key()).is_some() {
        name.warn(DELETION_CANCELLED);
    } else {
        name.refuse(format!(
            "the volume {volume} is still being deleted: try again when its pods have ended"
        ));
    }
}

/// Refuses a workload that starts to use a claim while the claim is being deleted. Otherwise the workload's data
/// would be deleted later, together with the claim.
pub(crate) fn check_new_user(
    world: &ObjectIndex<'_>,
    root: &Cursor<'_>,
    at: &Cursor<'_>,
    volume: &Name,
) {
    let is_released = world.volume(root.key(), volume).is_some_and(|it| it.released_at.is_some());
    let is_user = world.live(root.key()).is_some_and(|service| {
        service.task_template.runtime.program().volumes().any(|it| it.name == volume.as_str())
    });
    if is_released && !is_user && !root.is_recorded() {
        at.refuse("the claim is still being deleted: try again when it is gone");
    }
}

/// Refuses a workload that would give a claim with the access mode `ReadWriteOncePod` a second pod. `at` is the
/// workload's reference to the claim. Jobs and stored workloads only get a warning.
pub(crate) fn check_single_pod(
    world: &ObjectIndex<'_>,
    claim: &Cursor<'_>,
    at: &Cursor<'_>,
    has_several_pods: bool,
) {
    if !claim.get("spec.accessModes").texts().contains(&"ReadWriteOncePod") {
        return;
    }
    let other = world.linked(&links::uses(claim.key())).into_iter().find(|it| it.key() != at.key());
    let (user, is_job) = match &other {
        _ if has_several_pods => ("this workload has several".to_owned(), false),
        Some(other) => {
            let is_job = [other.key(), at.key()].iter().any(|it| it.kind.ends_with("Job"));
            (format!("{} mounts it too", other.key().title()), is_job)
        }
        None => return,
    };
    let reason = format!("the claim allows only one pod (ReadWriteOncePod), but {user}");
    if is_job || at.is_recorded() { at.warn(reason) } else { at.refuse(reason) }
}

/// Whether `swarm volume rm` has removed the volume of a claim. The volume must then be declared again. Otherwise
/// a service would create a volume that does not belong to the claim.
pub(crate) fn has_lost_volume(world: &ObjectIndex<'_>, natives: &[Native]) -> bool {
    let [Native::Object(volume @ ObjectSpec::Volume(_))] = natives else { return false };
    world.view.object_from(volume.home(), Kind::Volume, volume.name().as_str()).is_none()
}

/// The PersistentVolume of a claim. This is the volume that the claim names, or else a volume that is reserved for
/// the claim, or else the only suitable volume in the claim's storage class.
pub(crate) fn bound<'a>(world: &'a ObjectIndex<'_>, claim: &Cursor<'_>) -> Option<Cursor<'a>> {
    let (spec, key) = (claim.get("spec"), claim.key());
    // PersistentVolumes are directories of nodes, and belong to the whole cluster.
    if world.view.is_tenant(&key.home()) {
        if spec.get("volumeName").non_empty().is_some() {
            spec.get("volumeName")
                .refuse("a tenant binds no PersistentVolume: leave it out to get a new volume");
        }
        return None;
    }
    let mut volumes = world.of_kind("PersistentVolume", None);
    if let Some(name) = spec.get("volumeName").non_empty() {
        let found = volumes.into_iter().find(|it| it.key().name == name);
        if found.is_none() {
            let reason = format!("needs PersistentVolume/{name}: {MISSING}");
            spec.get("volumeName").refuse(reason);
        }
        return found;
    }
    let is_reserved = |it: &&Cursor<'_>| {
        let namespace = it.get("spec.claimRef.namespace").non_empty();
        it.get("spec.claimRef.name").str() == key.name
            && namespace.is_none_or(|it| it == key.namespace)
    };
    if let Some(found) = volumes.iter().find(is_reserved) {
        return Some(found.clone());
    }
    // A claim without a class gets a native volume instead of a PersistentVolume. A claim that already has a
    // native volume keeps it.
    let class = spec.get("storageClassName").text()?;
    if world.volume(key, &key.native(world.view)).is_some() {
        return None;
    }
    let size = |it: &Cursor<'_>| quantity::units(it.get("spec.capacity.storage").str());
    let (selector, wanted) = (spec.get("selector"), spec.get("resources.requests.storage"));
    volumes.retain(|it| {
        it.get("spec.storageClassName").str() == class
            && it.get("spec.claimRef").is_empty()
            && size(it) >= quantity::units(wanted.str())
            && (selector.node.is_none() || selects(&selector, &it.get("metadata.labels").map()))
    });
    // Refuse the claim instead of picking one of the volumes. A later translation could otherwise pick a different
    // volume, and the pods would then get different data.
    if let [one, other, ..] = &volumes[..] {
        let (one, other) = (one.key().title(), other.key().title());
        spec.get("volumeName").refuse(format!("is required: both {one} and {other} fit"));
    }
    volumes.into_iter().next()
}
