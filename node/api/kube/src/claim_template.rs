//! The names of the claims that StatefulSets make from their claim templates, like `data-db-0`.
//!
//! Such a claim is a directory in the template's volume, and only the StatefulSet's pod can mount it. This module
//! refuses other uses of the name, which would get different data. Any pod can use a declared claim with a
//! PersistentVolume instead, and a single pod also one with a native volume.

use swarm_model::feature::Feature;
use swarm_model::kind::{Declaration as _, Kind};
use swarm_model::name::Name;
use swarm_model::namespace::Home;
use swarm_model::resource::ResourceSpec;
use swarm_model::view::View;
use swarm_model::volume::VolumeSpec;

use crate::cursor::Cursor;
use crate::names::Key;
use crate::names::Names as _;
use crate::object_index::{ObjectIndex, has_0_11};
use crate::{binding, links};

const SET: &str = "StatefulSet";

/// The claim that the first pod of a StatefulSet has for a template.
pub(crate) fn first_claim(template: &Cursor<'_>) -> Key {
    claim(template.key(), template.get("metadata.name").str(), 1)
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

/// The claim that the pod in `slot` of the StatefulSet `set` has for a template.
pub fn claim(set: &Key, template: &str, slot: u32) -> Key {
    let name = format!("{}-{}", links::stem_of(&set.name, template), slot.saturating_sub(1));
    Key::new("PersistentVolumeClaim", &set.namespace, &name)
}

/// The StatefulSets that have a [`claim`] of this name.
pub fn sets_of(view: &View, claim: &Key) -> Vec<Key> {
    let Some(link) = links::stem(&claim.name).map(|it| links::claims(&claim.namespace, it)) else {
        return Vec::new();
    };
    view.resources
        .linked(&link)
        .map(|it| &it.spec.key)
        .filter(|it| it.kind == SET)
        .cloned()
        .collect()
}

/// The slot of the pod that a [`claim`] is for.
pub(crate) fn slot_of(claim: &Key) -> Option<u32> {
    claim.name.rsplit('-').next()?.parse::<u32>().ok()?.checked_add(1)
}

/// The resource that lists the slots of `set` whose claims go when their pods are scaled away.
pub fn expiring(set: &Key, slots: &str) -> ResourceSpec {
    crate::record::annex(set, crate::names::EXPIRING, slots)
}

/// The StatefulSet and the template that a claim of this name belongs to.
pub(crate) fn origin<'a>(
    world: &'a ObjectIndex<'_>,
    claim: &Key,
) -> Option<(Cursor<'a>, Cursor<'a>)> {
    let stem = links::stem(&claim.name)?;
    world.linked(&links::claims(&claim.namespace, stem)).into_iter().find_map(|set| {
        let mut all = set.get("spec.volumeClaimTemplates").items().into_iter();
        let own =
            all.find(|it| links::stem_of(&set.key().name, it.get("metadata.name").str()) == stem)?;
        Some((set, own))
    })
}

/// Whether the pod in `slot`, or with `None` any pod, has a directory in the volume of a template.
pub(crate) fn has_directory(
    world: &ObjectIndex<'_>,
    near: &Key,
    volume: &Name,
    slot: Option<u32>,
) -> bool {
    let (view, home) = (world.view, Home { namespace: &near.home(), is_global: true });
    let Some(id) = view.object_from(home, Kind::Volume, volume.as_str()).map(|it| it.id) else {
        return false;
    };
    let mut tasks =
        view.tasks_with(Feature::Uses(id)).filter(|it| slot.is_none() || it.slot.ordinal() == slot);
    view.volume_data.get(&id).is_some_and(|data| slot.is_none_or(|it| data.home(it).is_some()))
        || tasks.any(|it| {
            it.holds_node() && it.mounted().runtime.program().uses().any(|it| it.id == id)
        })
}

/// Whether all pods wait for PersistentVolumes for a template. The creation of the StatefulSet decides this.
pub(crate) fn binds(world: &ObjectIndex<'_>, template: &Cursor<'_>) -> bool {
    let (set, class) = (template.key(), template.get("spec.storageClassName").non_empty());
    let volume = set.part(world.view, template.get("metadata.name").str());
    if let Some(live) = world.live(set).filter(|it| !it.is_orphaned) {
        return live.slot_volumes.iter().any(|it| it.slot == 0 && it.volume == volume.as_str());
    }
    // A class like `manual` exists only as a name in PersistentVolumes.
    let is_manual = |class: &str| {
        let is_offer = |it: &Cursor<'_>| {
            it.get("spec.storageClassName").str() == class && !binding::is_provisioned(it)
        };
        world.get(&Key::new("StorageClass", "", class)).is_none()
            && world.of_kind("PersistentVolume", None).iter().any(is_offer)
    };
    has_0_11(world.view)
        && !world.view.is_tenant(&set.home())
        && (binding::is_static(world, template) || class.is_some_and(is_manual))
        && !has_directory(world, set, &volume, None)
}

/// Whether a claim belongs to a template that [`binds`].
pub(crate) fn is_static(world: &ObjectIndex<'_>, claim: &Key) -> bool {
    origin(world, claim).is_some_and(|it| binds(world, &it.1))
}

/// Refuses a declared claim that has the name of a StatefulSet's claim, if the StatefulSet's pod would not get the
/// declared claim's data.
pub(crate) fn check_name(world: &ObjectIndex<'_>, claim: &Cursor<'_>, is_provisioned: bool) {
    let (key, origin) = (claim.key(), origin(world, claim.key()));
    let is_mounted = |volume: &Name| match &origin {
        None if claim.is_recorded() => true,
        _ if !is_provisioned && has_0_11(world.view) => {
            !has_directory(world, key, volume, slot_of(key))
        }
        Some((set, template)) => first_claim(template) == *key && may_adopt(world, set, template),
        None => false,
    };
    if let Some((set, volume)) =
        source(world, &key.namespace, &key.name).filter(|it| !is_mounted(&it.1))
    {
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
