//! Translates PersistentVolumeClaims into volumes, or into the directories of PersistentVolumes.

use std::collections::BTreeMap;

use swarm_model::volume::VolumeSpec;

use crate::cursor::Cursor;
use crate::finding::MISSING;
use crate::native::{Native, labels};
use crate::quantity;
use crate::selector::selects;
use crate::world::World;

const CLAIM: &str = "PersistentVolumeClaim";

/// The volume of a claim, unless it has a PersistentVolume.
pub(crate) fn volume(world: &World<'_>, root: &Cursor<'_>) -> Vec<Native> {
    let modes = root.get("spec.accessModes");
    if modes.texts().iter().any(|mode| mode.ends_with("Many")) {
        modes.warn("only pods on one node share the data");
    }
    if let Some(volume) = bound(world, root) {
        let others = world.everywhere(CLAIM);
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
    let (name, labels) = (root.key().native(), labels(root));
    let spec = VolumeSpec { name, labels, driver: String::new(), options: BTreeMap::new() };
    vec![Native::Object(spec.into())]
}

/// The PersistentVolume of a claim: the one that is named, or else the only one of its class that fits.
pub(crate) fn bound<'a>(world: &'a World<'_>, claim: &Cursor<'_>) -> Option<Cursor<'a>> {
    let (spec, key) = (claim.get("spec"), claim.key());
    let mut volumes = world.all(&["PersistentVolume"], "");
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
    // A claim without a class gets a volume of the cluster, and so does a claim that already has one.
    let class = spec.get("storageClassName").text()?;
    let has_volume = |it: &swarm_model::kind::ObjectSpec| {
        it.kind() == swarm_model::kind::Kind::Volume && *it.name() == key.native()
    };
    if world.state.objects.iter().any(has_volume) {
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
    // An arbitrary choice could give the pods different data later.
    if let [one, other, ..] = &volumes[..] {
        let (one, other) = (one.key().title(), other.key().title());
        spec.get("volumeName").refuse(format!("is required: both {one} and {other} fit"));
    }
    volumes.into_iter().next()
}
