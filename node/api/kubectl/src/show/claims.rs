//! The PersistentVolumeClaims of StatefulSets: one for each claim template and pod.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::draft::Draft;
use super::owner::Owner;
use super::pod::Pod;
use crate::snapshot::{Record, Snapshot};

/// The claims of all StatefulSets, except where a declared claim has the same name.
pub(super) fn drafts(snapshot: &Snapshot) -> Vec<Draft<'_>> {
    let declared = snapshot.of_kind("PersistentVolumeClaim");
    let declared: BTreeSet<_> = declared.map(|it| (it.namespace(), it.name())).collect();
    let mut all = Vec::new();
    for record in snapshot.of_kind("StatefulSet") {
        for slot in snapshot.tasks_of(record).chunk_by(|one, next| one.task.slot == next.task.slot)
        {
            let pod = Pod::new(record, &slot[0]);
            let is_bound = slot.iter().any(|it| it.task.node.is_some());
            for (_volume, name, template) in pod.claims() {
                if !declared.contains(&(record.namespace(), name.as_str())) {
                    let own = name.clone();
                    let render = move || Some(claim(record, template, own, is_bound));
                    all.push(Draft::new(record.namespace(), name, render));
                }
            }
        }
    }
    all
}

fn claim(record: &Record, template: &Value, name: String, is_bound: bool) -> Value {
    let (uid, kind) = (format!("{}-{name}", record.id), "PersistentVolumeClaim".to_owned());
    let own = Owner { version: "v1".to_owned(), kind, name, uid };
    let mut object = own.object(record, record.meta.created_at, record.meta.version.0);
    // As in Kubernetes, the labels of the selector are added to those of the template.
    let selector = &record.object.json["spec"]["selector"]["matchLabels"];
    let labels = [&template["metadata"]["labels"], selector].into_iter();
    let labels = labels.filter_map(Value::as_object).flat_map(Clone::clone);
    object["metadata"]["labels"] = Value::Object(labels.collect());
    object["metadata"]["annotations"] = template["metadata"]["annotations"].clone();
    object["spec"] = template["spec"].clone();
    object["status"] = json!({"phase": if is_bound { "Bound" } else { "Pending" }});
    object
}
