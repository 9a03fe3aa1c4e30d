//! The PersistentVolumeClaims of StatefulSets, and the state of claims and namespaces that are being deleted.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::draft::Draft;
use super::owner::Owner;
use crate::claims::{self, CLAIM, Member};
use crate::snapshot::{Record, Snapshot};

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
    let phase = if member.is_bound { "Bound" } else { "Pending" };
    Some(
        json!({"kind": CLAIM, "apiVersion": "v1", "metadata": metadata, "spec": spec, "status": {"phase": phase}}),
    )
}

/// The fields that the cluster adds to a claim that a user has applied as an object of its own.
pub(super) fn complete(snapshot: &Snapshot, record: &Record) -> Value {
    let mut fields = json!({"status": {"phase": "Bound"}});
    if let Some(time) = claims::volume_of(snapshot, record).and_then(claims::released_at) {
        fields["metadata"] = json!({"deletionTimestamp": time});
    }
    fields
}

/// The namespaces that have claims of StatefulSets or released volumes. A volume is released when its claim is
/// deleted. A namespace with a released volume maps to the time of that deletion. The caller shows such a
/// namespace as being deleted if it has no applied objects left.
pub(super) fn namespaces(snapshot: &Snapshot) -> BTreeMap<&str, Option<&str>> {
    let mut names: BTreeMap<_, _> =
        claims::members(snapshot).iter().map(|it| (it.namespace, None)).collect();
    for (volume, [_kind, namespace, _name]) in claims::volumes(snapshot) {
        if let Some(time) = claims::released_at(volume) {
            names.insert(namespace, Some(time));
        }
    }
    names
}
