//! Relates Kubernetes' PersistentVolumeClaims (claims) to native volumes. A declared claim, which a manifest
//! defines as an object, has its own volume. A StatefulSet has one volume for each claim template, and each pod's
//! claim is a directory in that volume. Such a claim exists while it has data or a pod.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use swarm_kube::{pod_name, template_volume};
use swarm_model::kind::Declaration as _;
use swarm_model::kind::Kind;
use swarm_model::namespace::Home;
use swarm_model::object::Object;
use swarm_model::owner::Owner;
use swarm_model::resource::ResourceKey;
use swarm_model::slot::Slot;
use swarm_model::task_state::DesiredState;
use swarm_model::volume::VolumeSpec;

use crate::resource::Target;
use crate::snapshot::{Record, Snapshot};

pub(crate) const CLAIM: &str = "PersistentVolumeClaim";

/// The claim of one pod of a StatefulSet.
#[derive(Debug, Clone)]
pub(crate) struct Member<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) name: String,
    /// The name of the StatefulSet.
    pub(crate) set: &'a str,
    pub(crate) slot: u32,
    /// `None` if no container mounts the claim.
    pub(crate) volume: Option<&'a Object>,
    /// The StatefulSet and the claim template, unless the StatefulSet was deleted.
    pub(crate) template: Option<(&'a Record, &'a Value)>,
    /// Whether the claim has data, or has a pod that is assigned to a node.
    pub(crate) is_bound: bool,
}

/// The kind, namespace and name of the object that a native object was made from.
pub(crate) fn owner(owner: &Owner) -> Option<[&str; 3]> {
    owner.resource.as_ref().map(|it| [&*it.kind, &it.namespace, &it.name])
}

/// The `claimRef` of a claim's PersistentVolume.
pub(crate) fn reference(claim: &Value) -> Value {
    let mut reference = serde_json::json!({"kind": CLAIM, "apiVersion": "v1"});
    for field in ["namespace", "name", "uid"] {
        reference[field] = claim["metadata"][field].clone();
    }
    reference
}

/// The volumes that were made from manifests, with their owners.
pub(crate) fn volumes(snapshot: &Snapshot) -> impl Iterator<Item = (&Object, [&str; 3])> {
    let volumes = snapshot.volumes.iter();
    volumes.filter_map(|it| Some((&**it, owner(it.spec.owner())?)))
}

/// The volume of a declared claim; `None` if the claim is bound to a PersistentVolume.
pub(crate) fn volume_of<'a>(snapshot: &'a Snapshot, claim: &Record) -> Option<&'a Object> {
    let volume =
        snapshot.view.object_in(&claim.key().home(), Kind::Volume, &claim.object.native)?;
    (owner(volume.spec.owner())? == [CLAIM, claim.namespace(), claim.name()]).then_some(&**volume)
}

/// The time at which a volume's claim was deleted. Such a volume only awaits its removal. `None` if the claim was
/// not deleted.
pub(crate) fn released_at(volume: &Object) -> Option<&str> {
    VolumeSpec::of(&volume.spec)?.released_at.as_deref()
}

/// The slots that have data in a volume.
pub(crate) fn slots(snapshot: &Snapshot, volume: Option<&Object>) -> BTreeSet<u32> {
    let data = volume.and_then(|it| snapshot.view.volume_data.get(&it.id));
    data.into_iter().flat_map(|it| it.nodes.values()).flatten().copied().collect()
}

/// The claims of all StatefulSets, except where a declared claim has the same name.
pub(crate) fn members(snapshot: &Snapshot) -> Vec<Member<'_>> {
    let mut all: Vec<_> =
        snapshot.of_kind("StatefulSet").flat_map(|it| of_set(snapshot, it)).collect();
    for (volume, [_kind, namespace, set]) in
        volumes(snapshot).filter(|(_, [kind, ..])| *kind == "StatefulSet")
    {
        // Volumes that were created by earlier releases do not have this label. The name of such a volume ends
        // with the name of the claim template.
        let label = VolumeSpec::of(&volume.spec).and_then(|it| it.claim_template.as_deref());
        let template =
            label.or_else(|| volume.spec.name().as_str().rsplit('.').next()).unwrap_or_default();
        all.extend(slots(snapshot, Some(volume)).into_iter().map(|slot| {
            let name = name(template, set, slot);
            Member {
                namespace,
                name,
                set,
                slot,
                volume: Some(volume),
                template: None,
                is_bound: true,
            }
        }));
    }
    all.retain(|it| {
        snapshot.view.resources.get(&ResourceKey::new(CLAIM, it.namespace, &it.name)).is_none()
    });
    let mut taken = BTreeSet::new();
    all.retain(|it| taken.insert((it.namespace, it.name.clone())));
    all
}

/// The StatefulSet claim that the request's `target` refers to.
pub(crate) fn member<'a>(snapshot: &'a Snapshot, target: &Target) -> Option<Member<'a>> {
    if target.resource.kind() != CLAIM {
        return None;
    }
    members(snapshot)
        .into_iter()
        .find(|it| it.namespace == target.namespace && it.name == target.name)
}

fn of_set<'a>(snapshot: &'a Snapshot, record: &'a Record) -> Vec<Member<'a>> {
    let (namespace, set) = (record.namespace(), record.name());
    let mut wanted = BTreeMap::<u32, bool>::new();
    for task in snapshot.tasks_of(record).iter().map(|it| &it.task) {
        if let Slot::Replica(slot) = task.slot
            && task.desired <= DesiredState::Running
        {
            *wanted.entry(slot).or_default() |= task.node.is_some();
        }
    }
    let mut all = Vec::new();
    for template in
        record.object.json["spec"]["volumeClaimTemplates"].as_array().into_iter().flatten()
    {
        let called = template["metadata"]["name"].as_str().unwrap_or_default();
        let home = Home { namespace: &record.key().home(), is_global: true };
        let volume = snapshot.view.object_from(
            home,
            Kind::Volume,
            template_volume(&snapshot.view, namespace, set, called).as_str(),
        );
        // Accept a volume without an owner, too, because an imported volume has none.
        let own = ["StatefulSet", namespace, set];
        let volume = volume.filter(|it| owner(it.spec.owner()).is_none_or(|it| it == own));
        let (volume, template) = (volume.map(AsRef::as_ref), Some((record, template)));
        // The claims for PersistentVolumes are stored objects.
        let mut own =
            snapshot.service(record).into_iter().flat_map(|it| &it.service.spec.slot_volumes);
        if own.any(|it| {
            it.slot == 0 && volume.is_some_and(|own: &Object| own.spec.name().as_str() == it.volume)
        }) {
            continue;
        }
        let mut bound = wanted.clone();
        bound.extend(slots(snapshot, volume).into_iter().map(|slot| (slot, true)));
        all.extend(bound.into_iter().map(|(slot, is_bound)| Member {
            namespace,
            name: name(called, set, slot),
            set,
            slot,
            volume,
            template,
            is_bound,
        }));
    }
    all
}

fn name(template: &str, set: &str, slot: u32) -> String {
    let pod = pod_name("StatefulSet", set)
        .replace("{{.Task.Index}}", &slot.saturating_sub(1).to_string());
    format!("{template}-{pod}")
}
