//! Binds claims to PersistentVolumes. The choice is a link of the claim's record, so it never changes.
//!
//! A claim that binds none gets a native volume, unless its class provisions nothing. Records of earlier releases
//! have no link. At most one PersistentVolume fits such a claim, and it gets the link before another one can.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_model::feature::Feature;
use swarm_model::ordering::OrderBy as _;
use swarm_model::resource::{Resource, ResourceKey, ResourceSpec};
use swarm_model::view::View;

use crate::cursor::Cursor;
use crate::names::{Key, Names as _};
use crate::object_index::ObjectIndex;
use crate::selector::selects;
use crate::storage_class;
use crate::{links, quantity};

const CLAIM: &str = "PersistentVolumeClaim";
const VOLUME: &str = "PersistentVolume";
/// The start of the link. The name after it is empty if the claim has no PersistentVolume.
const BINDS: &str = "binds ";
/// The annotation of a PersistentVolume with the uid of its claim, after that was deleted through the API.
pub const DISCARDED: &str = "swarm/discarded-by";

/// The name under which a claim's native volume is shown as a PersistentVolume.
pub fn provisioned_name(namespace: &str, claim: &str) -> String {
    format!("pvc-{claim}.{namespace}")
}

/// The inverse of [`provisioned_name`].
pub fn provisioned_for(volume: &str) -> Option<ResourceKey> {
    let (claim, namespace) = volume.strip_prefix("pvc-")?.rsplit_once('.')?;
    Some(Key::new(CLAIM, namespace, claim))
}

/// The name of the PersistentVolume that a stored claim is bound to, which may have been deleted.
pub fn volume_of(view: &View, claim: &ResourceKey) -> Option<String> {
    name(&ObjectIndex::new(view), claim)
}

/// The claim that is bound to a PersistentVolume.
pub fn claim_of<'a>(view: &'a View, volume: &str) -> Option<&'a Arc<Resource>> {
    let linked =
        view.resources.linked(&format!("{BINDS}{volume}")).next().map(|it| it.spec.key.clone());
    let mut earlier =
        view.resources.of_kind(CLAIM, None).filter(|it| linked_name(&it.spec).is_none());
    let found = linked.or_else(|| provisioned_for(volume)).and_then(|it| view.resources.get(&it));
    found.or_else(|| earlier.find(|it| volume_of(view, &it.spec.key).as_deref() == Some(volume)))
}

/// Whether a PersistentVolume is left to its provisioner for deletion. No claim binds it any more.
pub fn is_discarded(view: &View, volume: &ResourceKey) -> bool {
    ObjectIndex::new(view).get(volume).is_some_and(|it| has_discard_mark(&it))
}

fn has_discard_mark(volume: &Cursor<'_>) -> bool {
    let mark = volume.get("metadata.annotations").map().remove(DISCARDED);
    mark.is_some_and(|it| it == volume.get("spec.claimRef.uid").str())
        && volume.get("spec.persistentVolumeReclaimPolicy").str() == "Delete"
}

/// The name in a claim's link.
pub fn linked_name(record: &ResourceSpec) -> Option<&str> {
    record.links.iter().find_map(|it| it.strip_prefix(BINDS))
}

/// Whether two records are bound to the same PersistentVolume, or both to none.
pub fn is_same(one: &ResourceSpec, other: &ResourceSpec) -> bool {
    linked_name(one).unwrap_or_default() == linked_name(other).unwrap_or_default()
}

/// Like [`volume_of`].
pub(crate) fn name(world: &ObjectIndex<'_>, claim: &Key) -> Option<String> {
    match linked_name(&world.resources.get(claim)?.spec) {
        Some(name) => (!name.is_empty()).then(|| name.to_owned()),
        None => choose(world, &world.get(claim)?, false),
    }
}

/// The PersistentVolume that a claim asks for by name.
pub(crate) fn asked<'a>(claim: &Cursor<'a>) -> Option<&'a str> {
    claim
        .get("spec.volumeName")
        .non_empty()
        .filter(|it| provisioned_for(it).as_ref() != Some(claim.key()))
}

/// Whether a claim, or the template of one, can only be satisfied by a PersistentVolume.
pub(crate) fn is_static(world: &ObjectIndex<'_>, claim: &Cursor<'_>) -> bool {
    let provisions_nothing = |name: String| storage_class::provisions_nothing(world, &name);
    !world.view.is_tenant(&claim.key().home())
        && (asked(claim).is_some()
            || storage_class::of_claim(world, claim).is_some_and(provisions_nothing))
}

/// Whether a claim has a native volume. With `is_new`, a volume without users and data does not count.
pub(crate) fn has_native(world: &ObjectIndex<'_>, claim: &Key, is_new: bool) -> bool {
    let view = world.view;
    let is_used = |id| {
        view.volume_data.contains_key(&id) || view.services_with(Feature::Uses(id)).next().is_some()
    };
    world.volume(claim, &claim.native(view)).is_some()
        && (!is_new || view.objects_owned_by(claim).any(|it| is_used(it.id)))
}

/// The volume that a claim names, or else one that is reserved for it, or else the smallest one that fits. Without
/// `is_new`, the result is that of earlier releases.
fn choose(world: &ObjectIndex<'_>, claim: &Cursor<'_>, is_new: bool) -> Option<String> {
    let (spec, key) = (claim.get("spec"), claim.key());
    // PersistentVolumes are directories of nodes, and belong to the whole cluster.
    if world.view.is_tenant(&key.home()) || is_new && has_native(world, key, true) {
        return None;
    }
    // The uid does not count: as with a native volume, a later claim of the same name gets the data.
    let is_reserved = |it: &Cursor<'_>| {
        let namespace = it.get("spec.claimRef.namespace").non_empty();
        it.get("spec.claimRef.name").str() == key.name
            && namespace.is_none_or(|it| it == key.namespace)
    };
    let size = |it: &Cursor<'_>| quantity::units(it.get("spec.capacity.storage").str());
    let (selector, modes) = (spec.get("selector"), spec.get("accessModes").texts());
    let own = spec.get("storageClassName").text().map(str::to_owned);
    let class = own.or_else(|| {
        storage_class::of_claim(world, claim).filter(|_| is_new && is_static(world, claim))
    });
    let fits = |it: &Cursor<'_>| {
        Some(it.get("spec.storageClassName").str()) == class.as_deref()
            && size(it) >= quantity::units(spec.get("resources.requests.storage").str())
            && (selector.node.is_none() || selects(&selector, &it.get("metadata.labels").map()))
            && (!is_new
                || modes.iter().all(|mode| it.get("spec.accessModes").texts().contains(mode)))
            && !has_native(world, key, is_new)
    };
    let mut volumes = world.of_kind(VOLUME, None);
    volumes.retain(|it| {
        let (name, is_open) = (it.key().name.as_str(), it.get("spec.claimRef").is_empty());
        let is_meant = match asked(claim) {
            Some(asked) => asked == name && (!is_new || is_open || is_reserved(it)),
            None => is_reserved(it) || is_open && fits(it),
        };
        is_meant
            && !is_provisioned(it)
            && !has_discard_mark(it)
            && world.linked(&format!("{BINDS}{name}")).is_empty()
    });
    let peers = if is_new && volumes.len() > 1 { peers(world, key) } else { Vec::new() };
    let rank = |it: &&Cursor<'_>| {
        let own = place(it);
        let near = || peers.iter().filter(|peer| peer.1 == own);
        (!is_reserved(it), !near().any(|peer| peer.0), near().count(), size(it))
    };
    volumes.iter().min_by_key(rank).map(|it| it.key().name.clone())
}

fn place(volume: &Cursor<'_>) -> serde_json::Value {
    crate::record::json(&volume.get("spec.nodeAffinity"), "any")
}

/// For each bound claim of the same StatefulSet: whether it is for the same pod, and the [`place`] of its volume.
/// One pod needs all its volumes on one node, and different pods should be apart.
fn peers(world: &ObjectIndex<'_>, claim: &Key) -> Vec<(bool, serde_json::Value)> {
    let Some(stem) = links::stem(&claim.name) else { return Vec::new() };
    let sets = world.linked(&links::claims(&claim.namespace, stem));
    let all = sets.iter().flat_map(links::of_claim_templates).flat_map(|it| world.linked(&it));
    all.filter_map(|it| {
        let bound = linked_name(&world.resources.get(it.key())?.spec)?;
        let volume = world.get(&Key::new(VOLUME, "", bound))?;
        Some((it.key().name.ends_with(&claim.name[stem.len()..]), place(&volume)))
    })
    .collect()
}

/// Whether a PersistentVolume is the stored copy of one that stands for a native volume.
pub(crate) fn is_provisioned(volume: &Cursor<'_>) -> bool {
    provisioned_for(&volume.key().name).is_some()
        && volume.get("spec.local.path").str().starts_with("volumes/")
}

/// Puts the links into the records of the claims among `keys`. Returns the changed records that the request does
/// not store anyway.
pub(crate) fn bind(
    before: &ObjectIndex<'_>,
    after: &mut ObjectIndex<'_>,
    keys: &BTreeSet<Key>,
) -> Vec<ResourceSpec> {
    let has_volume = keys.iter().any(|it| it.kind == VOLUME);
    let mut claims: Vec<_> =
        keys.iter().filter(|it| it.kind == CLAIM).map(|it| (it, name(before, it))).collect();
    claims.order_by_key(|(key, kept)| {
        (kept.is_none(), after.get(key).is_none_or(|it| asked(&it).is_none()))
    });
    let mut changed = Vec::new();
    for (key, kept) in claims {
        let (Some(record), is_given) = (after.resources.get(key), after.given.contains_key(key))
        else {
            continue;
        };
        let new = || choose(after, &after.get(key).filter(|_| is_given || has_volume)?, true);
        let name = kept.or_else(new).unwrap_or_default();
        if linked_name(&record.spec) == Some(&name) {
            continue;
        }
        // Without its link, an earlier claim would leave its data for a volume that is now reserved for it.
        let is_contested = name.is_empty() && self::name(after, key).is_some();
        let mut record = Resource::clone(record);
        record.spec.links.retain(|it| !it.starts_with(BINDS));
        record.spec.links.push(format!("{BINDS}{name}"));

        changed.extend(
            ((is_contested || has_volume && !name.is_empty()) && !is_given && !record.spec.waits)
                .then(|| record.spec.clone()),
        );
        after.resources.put(Arc::new(record));
    }
    changed
}
