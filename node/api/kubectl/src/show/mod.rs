//! Renders objects for clients: records with their defaults and status, and objects derived from the cluster.

mod cluster;
mod endpoints;
mod pod;
mod table;
mod workload;

use serde_json::{Value, json};
use swarm_kube::Recorded;
use swarm_model::service::ServiceMode;

use crate::patch::merge;
use crate::resource::Target;
use crate::snapshot::{Record, Snapshot};

pub(crate) use pod::Pod;
pub(crate) use table::table;

/// All objects of a kind, in the order of their namespaces and names.
pub(crate) fn objects(snapshot: &Snapshot, kind: &str) -> Vec<Value> {
    let records = snapshot.records.iter().filter(|it| it.kind() == kind);
    let mut all: Vec<Value> = records.filter_map(|it| shown(snapshot, it)).collect();
    match kind {
        "Pod" => all.extend(
            Pod::all(snapshot).iter().filter(|it| it.record.kind() != "Pod").map(Pod::json),
        ),
        "Node" => all.extend(snapshot.nodes.iter().map(cluster::node)),
        "Namespace" => all.extend(cluster::implied_namespaces(snapshot)),
        "Endpoints" | "EndpointSlice" => all.extend(endpoints::all(snapshot, kind)),
        _ => {}
    }
    all.sort_by_cached_key(|it| {
        ["namespace", "name"].map(|field| it["metadata"][field].to_string())
    });
    all
}

/// The object of a path.
pub(crate) fn find(snapshot: &Snapshot, target: &Target) -> Option<Value> {
    objects(snapshot, target.resource.kind).into_iter().find(|it| {
        let metadata = |field| it["metadata"][field].as_str().unwrap_or_default();
        metadata("name") == target.name && metadata("namespace") == target.namespace
    })
}

/// The result of a dry run: the object as it would be shown if `json` were its record.
pub(crate) fn planned(mut snapshot: Snapshot, target: &Target, json: Value) -> Option<Value> {
    let is_old = |it: &Record| {
        (it.kind(), it.namespace(), it.name())
            == (target.resource.kind, &*target.namespace, &*target.name)
    };
    let Some(old) = snapshot.records.iter().position(is_old) else { return Some(json) };
    let (mut record, replicas) =
        (snapshot.records.swap_remove(old), json["spec"]["replicas"].clone());
    record.object = Recorded { json: json.clone(), ..record.object };
    let mut object = shown(&snapshot, &record).unwrap_or(json);
    if !replicas.is_null() {
        object["spec"]["replicas"] = replicas;
    }
    Some(object)
}

/// An object as it was applied, with the present number of its pods.
pub(crate) fn declared(snapshot: &Snapshot, record: &Record) -> Value {
    let mut object = record.object.json.clone();
    if let Some(ServiceMode::Replicated { replicas }) =
        snapshot.service(record).map(|it| it.service.spec.mode)
        && record.kind() != "Pod"
    {
        object["spec"]["replicas"] = replicas.into();
    }
    object
}

/// The scale of a workload.
pub(crate) fn scale(object: &Value) -> Value {
    let field = |name| &object["metadata"][name];
    json!({
        "kind": "Scale", "apiVersion": "autoscaling/v1",
        "metadata": {
            "name": field("name"), "namespace": field("namespace"), "resourceVersion": field("resourceVersion"),
        },
        "spec": {"replicas": object["spec"]["replicas"]},
        "status": {"replicas": object["status"]["replicas"].as_u64().unwrap_or_default()},
    })
}

/// A record with its defaults and its status; `None` if its service or balancer was removed.
fn shown(snapshot: &Snapshot, record: &Record) -> Option<Value> {
    let mut object = json!({"metadata": cluster::metadata(record.id, &record.meta)});
    object["metadata"]["generation"] = record.meta.version.0.into();
    merge(&mut object, &declared(snapshot, record), false);
    let defaults = match record.kind() {
        "Pod" => return Some(Pod::bare(snapshot, record, object)),
        "Deployment"
        | "StatefulSet"
        | "DaemonSet"
        | "ReplicaSet"
        | "ReplicationController"
        | "Job"
        | "CronJob" => workload::complete(snapshot, record, &mut object)?,
        "Service" => endpoints::complete(snapshot, record, &mut object)?,
        "Secret" => json!({"type": "Opaque"}),
        "Namespace" => json!({"status": {"phase": "Active"}}),
        "PersistentVolumeClaim" => json!({"status": {"phase": "Bound"}}),
        _ => json!({}),
    };
    let given = std::mem::replace(&mut object, defaults);
    merge(&mut object, &given, false);
    Some(object)
}
