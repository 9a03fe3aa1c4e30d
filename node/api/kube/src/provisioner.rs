//! Tells which claims and volumes belong to an outside provisioner, a program that makes PersistentVolumes.

use std::sync::Arc;

use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::view::View;

use crate::binding::{asked, linked_name, name};
use crate::cursor::Cursor;
use crate::names::Key;
use crate::object_index::ObjectIndex;
use crate::storage_class;

/// The annotations of a claim that name the provisioner which is asked for its volume.
pub const ASKS: [&str; 2] =
    ["volume.kubernetes.io/storage-provisioner", "volume.beta.kubernetes.io/storage-provisioner"];

/// The class of a stored claim that waits for another program to make its PersistentVolume, and that program.
pub fn awaited(view: &View, key: &ResourceKey) -> Option<(String, String)> {
    let world = ObjectIndex::new(view);
    let claim = world.get(key).filter(|it| asked(it).is_none() && name(&world, key).is_none())?;
    let class = storage_class::of_claim(&world, &claim)?;
    let provisioner = storage_class::outside_provisioner(&world, &class)?;
    (!crate::claim::is_provisioned(&world, &claim)).then_some((class, provisioner))
}

/// The PersistentVolume of a claim, if its provisioner deletes it after the claim. A claim of an earlier version
/// keeps its files.
pub fn disposable_volume<'a>(view: &'a View, claim: &Resource) -> Option<&'a Arc<Resource>> {
    let (world, key) =
        (ObjectIndex::new(view), Key::new("PersistentVolume", "", linked_name(&claim.spec)?));
    let is_disposable = claim.id.uid().is_uuid() && is_disposable(&world, &world.get(&key)?);
    view.resources.get(&key).filter(|_| is_disposable)
}

/// Whether the provisioner of a PersistentVolume's class has made it, and deletes it when it is released.
pub(crate) fn is_disposable(world: &ObjectIndex<'_>, volume: &Cursor<'_>) -> bool {
    let maker = volume.get("metadata.annotations").map().remove("pv.kubernetes.io/provisioned-by");
    maker.is_some()
        && maker
            == storage_class::outside_provisioner(world, volume.get("spec.storageClassName").str())
        && volume.get("spec.persistentVolumeReclaimPolicy").str() == "Delete"
}
