//! Shows claims, also those of StatefulSets, and their native volumes as PersistentVolumes.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarm_kube::binding;
use swarm_model::id::NodeId;
use swarm_model::kind::Declaration as _;
use swarm_model::object::Object;
use swarm_model::ordering::IntoMap as _;
use swarm_model::resource::ResourceKey;
use swarm_model::volume::VolumeSpec;

use super::draft::Draft;
use super::owner::Owner;
use crate::claims::{self, CLAIM, Member};
use crate::snapshot::{Record, Snapshot};
use crate::stored::{self, set, text};

/// The class of a claim that names none. The claim gets a native volume with any default class.
const DEFAULT_CLASS: &str = "local-path";

/// The claims of all StatefulSets.
pub(super) fn drafts(snapshot: &Snapshot) -> Vec<Draft<'_>> {
    let members = claims::members(snapshot).into_iter();
    members.map(|it| Draft::new(it.namespace, it.name.clone(), move || of_member(&it))).collect()
}

fn of_member(member: &Member<'_>) -> Option<Value> {
    let of_set = member.template.map(|(record, _)| (record.id, record.meta));
    let (id, meta) = member.volume.map(|it| (it.id, it.meta)).or(of_set)?;
    let mut metadata = super::cluster::metadata(format!("{id}-{}", member.name), &meta);
    (metadata["name"], metadata["namespace"]) =
        (member.name.as_str().into(), member.namespace.into());
    let mut spec = json!({"accessModes": ["ReadWriteOnce"]});
    if let Some((record, template)) = member.template {
        // As in Kubernetes, the labels of the selector are added to the labels of the template.
        let selector = &record.object.json["spec"]["selector"]["matchLabels"];
        let labels = [&template["metadata"]["labels"], selector].into_iter();
        metadata["labels"] =
            Value::Object(labels.filter_map(Value::as_object).flat_map(Clone::clone).collect());
        metadata["annotations"] = template["metadata"]["annotations"].clone();
        metadata["ownerReferences"] = Owner::of(record).references();
        spec = template["spec"].clone();
    } else {
        metadata["labels"] = json!(member.volume?.spec.labels());
    }
    if let Some(time) = member.volume.and_then(claims::released_at) {
        metadata["deletionTimestamp"] = time.into();
    }
    let mut claim = json!({"kind": CLAIM, "apiVersion": "v1", "metadata": metadata, "spec": spec});
    provision(&mut claim, member.is_bound);
    Some(claim)
}

/// Completes a claim that has a native volume, or will get one.
fn provision(claim: &mut Value, is_bound: bool) {
    if claim["spec"]["storageClassName"].is_null() {
        set(claim, &["spec", "storageClassName"], DEFAULT_CLASS.into());
    }
    set(claim, &["status", "phase"], "Pending".into());
    if is_bound {
        let name = binding::provisioned_name(
            text(&claim["metadata"]["namespace"]),
            text(&claim["metadata"]["name"]),
        );
        let spec = offer(&claim["spec"]);
        bind(claim, name, &spec);
    }
}

/// Completes a claim that has `volume` to itself. A mirrored one can be larger than the request.
fn provision_own(claim: &mut Value, volume: &Object) {
    provision(claim, true);
    let mirror = VolumeSpec::of(&volume.spec).and_then(|it| it.mirror).filter(|it| it.is_on());
    if let Some(bytes) = mirror.map(|it| it.size.0) {
        let mut units = [(30, "Gi"), (20, "Mi")].into_iter();
        let (shift, unit) = units.find(|it| bytes.trailing_zeros() >= it.0).unwrap_or((0, ""));
        set(
            claim,
            &["status", "capacity"],
            json!({"storage": format!("{}{unit}", bytes >> shift)}),
        );
    }
}

/// The start of the spec of the PersistentVolume that a claim with `spec` gets.
fn offer(spec: &Value) -> Value {
    let mut offer = json!({});
    set(&mut offer, &["capacity"], spec["resources"]["requests"].clone());
    for field in ["accessModes", "storageClassName"] {
        set(&mut offer, &[field], spec[field].clone());
    }
    offer
}

/// `spec` is that of the PersistentVolume `name`.
fn bind(claim: &mut Value, name: String, spec: &Value) {
    set(claim, &["spec", "volumeName"], name.into());
    set(claim, &["status", "phase"], "Bound".into());
    for field in ["accessModes", "capacity"] {
        set(claim, &["status", field], spec[field].clone());
    }
}

/// Completes a claim that a user has applied as an object of its own.
pub(super) fn complete(snapshot: &Snapshot, record: &Record, claim: &mut Value) -> Value {
    let (view, own) = (&snapshot.view, claims::volume_of(snapshot, record));
    match binding::volume_of(view, &record.key()) {
        Some(name) => {
            let stored = view.resources.get(&ResourceKey::new("PersistentVolume", "", &name));
            // A caller who may not read the PersistentVolume sees what the claim has asked for.
            let spec =
                stored.map_or_else(|| offer(&claim["spec"]), |it| stored::body(it)["spec"].clone());
            bind(claim, name, &spec);
        }
        None => match own {
            Some(volume) => provision_own(claim, volume),
            None => set(claim, &["status", "phase"], "Pending".into()),
        },
    }
    own.and_then(claims::released_at)
        .map_or(json!({}), |time| json!({"metadata": {"deletionTimestamp": time}}))
}

/// The PersistentVolumes that stand for native volumes.
pub(super) fn volumes(snapshot: &Snapshot) -> Vec<Draft<'_>> {
    let data = |volume: &Object| snapshot.view.volume_data.get(&volume.id);
    let declared = snapshot
        .of_kind(CLAIM)
        .filter(|it| binding::volume_of(&snapshot.view, &it.key()).is_none());
    let declared = declared.filter_map(|record| {
        let (volume, mut claim) =
            (claims::volume_of(snapshot, record)?, record.object.json.clone());
        stored::identify(&mut claim, &record.id.uid().to_string(), &record.meta);
        provision_own(&mut claim, volume);
        Some(of_volume(
            snapshot,
            &claim,
            volume,
            data(volume).and_then(|it| it.nodes.keys().next().copied()),
        ))
    });
    let members = claims::members(snapshot).into_iter().filter(|it| it.is_bound).filter_map(|it| {
        Some(of_volume(
            snapshot,
            &of_member(&it)?,
            it.volume?,
            data(it.volume?).and_then(|data| data.home(it.slot)),
        ))
    });
    declared.chain(members).map(Draft::of).collect()
}

fn of_volume(snapshot: &Snapshot, claim: &Value, volume: &Object, node: Option<NodeId>) -> Value {
    let (view, mut spec) = (&snapshot.view, offer(&claim["spec"]));
    set(&mut spec, &["capacity"], claim["status"]["capacity"].clone());
    spec["claimRef"] = claims::reference(claim);
    let is_retained =
        VolumeSpec::of(&volume.spec).is_some_and(|it| swarm_kube::is_retained(view, it));
    spec["persistentVolumeReclaimPolicy"] = if is_retained { "Retain" } else { "Delete" }.into();
    // The path is relative to the data directory, which only the node knows.
    spec["local"] = json!({"path": format!("volumes/{}", volume.id)});
    if let Some(node) = node.and_then(|it| view.nodes.get(&it)) {
        let term = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [view.unique_name(node)]});
        spec["nodeAffinity"] =
            json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [term]}]}});
    }
    let mut metadata = super::cluster::metadata(
        format!("{}-volume", text(&claim["metadata"]["uid"])),
        &volume.meta,
    );
    metadata["name"] = claim["spec"]["volumeName"].clone();
    let status = json!({"phase": "Bound"});
    json!({"kind": "PersistentVolume", "apiVersion": "v1", "metadata": metadata, "spec": spec, "status": status})
}

/// The namespaces that have claims of StatefulSets or released volumes. A volume is released when its claim is
/// deleted. A namespace with a released volume maps to the time of that deletion. The caller shows such a
/// namespace as being deleted if it has no applied objects left.
pub(super) fn namespaces(snapshot: &Snapshot) -> BTreeMap<&str, Option<&str>> {
    let mut names = claims::members(snapshot).iter().map(|it| (it.namespace, None)).into_map();
    for (volume, [_kind, namespace, _name]) in claims::volumes(snapshot) {
        if let Some(time) = claims::released_at(volume) {
            names.insert(namespace, Some(time));
        }
    }
    names
}
