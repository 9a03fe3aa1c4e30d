//! Renders Kubernetes objects for clients.
//!
//! An object that a user has applied is rendered from its record, which is the copy that the cluster stores.
//! Defaults and the status are added. Other objects are derived from the cluster's state.

mod claims;
mod cluster;
mod draft;
mod endpoints;
mod events;
mod former;
mod jobs;
mod owner;
mod pod;
mod pod_status;
mod revisions;
mod scaling;
mod service;
mod table;
mod task_states;
mod workload;

use serde_json::{Value, json};
use swarm_kube::{REVISION_ANNOTATION, set_template};
use swarm_model::ordering::OrderBy as _;
use swarm_model::service::ServiceMode;

use crate::patch::merge;
use crate::resource::Target;
use crate::snapshot::{Record, Snapshot};

pub(crate) use draft::Draft;
pub(crate) use pod::Pod;
pub(crate) use table::{cells, column_definitions};

/// All objects of a kind as drafts, which are rendered only on demand. They are sorted by namespace and name.
pub(crate) fn drafts<'a>(snapshot: &'a Snapshot, kind: &str) -> Vec<Draft<'a>> {
    let draft = |it: &'a Record| Draft::new(it.namespace(), it.name(), move || shown(snapshot, it));
    let mut all: Vec<Draft<'a>> = snapshot.of_kind(kind).map(draft).collect();
    all.extend(match kind {
        "Pod" => pod::drafts(snapshot),
        "ReplicaSet" => revisions::replica_sets(snapshot),
        "ControllerRevision" => revisions::controller_revisions(snapshot),
        "Job" => jobs::of_cron_jobs(snapshot),
        "PersistentVolumeClaim" => claims::drafts(snapshot),
        "PersistentVolume" => claims::volumes(snapshot),
        "Event" => events::drafts(snapshot),
        "Endpoints" | "EndpointSlice" => endpoints::drafts(snapshot, kind == "Endpoints"),
        _ => Vec::new(),
    });
    if snapshot.has_cluster {
        all.extend(of_cluster(snapshot, kind));
    }
    all.order_by(|one, other| (one.namespace, &one.name).cmp(&(other.namespace, &other.name)));
    all
}

/// The objects of a kind that come from no stored object.
fn of_cluster<'a>(snapshot: &'a Snapshot, kind: &str) -> Vec<Draft<'a>> {
    match kind {
        "Node" => snapshot
            .nodes
            .iter()
            .map(|it| cluster::node(&snapshot.view, it))
            .map(Draft::of)
            .collect(),
        "Namespace" => cluster::implied_namespaces(snapshot).into_iter().map(Draft::of).collect(),
        "Service" | "Endpoints" | "EndpointSlice" => {
            Vec::from_iter(endpoints::of_api(snapshot, kind))
        }
        "Event" => snapshot.nodes.iter().map(|it| events::of_node(snapshot, it)).collect(),
        _ => Vec::new(),
    }
}

/// Whether the stored objects of a kind need no rendering.
pub(crate) fn is_as_stored(kind: &str) -> bool {
    swarm_kube::is_plain(kind) || matches!(kind, "ConfigMap" | "ServiceAccount")
}

/// Whether a client that has the version `given` knows the object whose version is `shown` at `revision`. A watch
/// reports a rendered object with the revision of its change, which can be later than that of any remaining part.
pub(crate) fn is_current(kind: &str, given: u64, shown: u64, revision: u64) -> bool {
    given == shown || !is_as_stored(kind) && (shown..=revision).contains(&given)
}

/// All objects of a kind, in the order of their namespaces and names.
pub(crate) fn objects(snapshot: &Snapshot, kind: &str) -> Vec<Value> {
    drafts(snapshot, kind).into_iter().filter_map(Draft::render).collect()
}

/// The object that a request's path names.
pub(crate) fn find(snapshot: &Snapshot, target: &Target) -> Option<Value> {
    let kind = target.resource.kind();
    let is_meant = |it: &Draft<'_>| it.name == target.name && it.namespace == target.namespace;
    drafts(snapshot, kind).into_iter().filter(is_meant).find_map(Draft::render)
}

/// The result of a dry run: the object as it would be shown if `json` were its record.
pub(crate) fn planned(snapshot: Snapshot, target: &Target, json: Value) -> Option<Value> {
    let is_old = |it: &&Record| {
        (it.kind(), it.namespace(), it.name())
            == (target.resource.kind(), &*target.namespace, &*target.name)
    };
    let Some(old) = snapshot.records.iter().find(is_old) else { return Some(json) };
    let replicas = json["spec"]["replicas"].clone();
    let mut object = shown(&snapshot, &old.planned(json.clone())).unwrap_or(json);
    if !replicas.is_null() {
        object["spec"]["replicas"] = replicas;
    }
    Some(object)
}

/// An object as it was applied, but with the current number of pods and with the changes that `swarm service` has
/// made.
pub(crate) fn declared(snapshot: &Snapshot, record: &Record) -> Value {
    let mut object = record.object.json.clone();
    let Some(entry) = snapshot.service(record) else { return object };
    // A workload may refer to objects that do not exist yet. Until they exist, the record's replica count is not
    // applied to the service, so show the record's count.
    let is_pending = snapshot.is_behind(record) && !object["spec"]["replicas"].is_null();
    if let ServiceMode::Replicated { replicas } = entry.service.spec.mode
        && record.kind() != "Pod"
        && !is_pending
    {
        object["spec"]["replicas"] = replicas.into();
    }
    let revision = snapshot.rollout(record).current();
    set_template(&mut object, &revision.template);
    if record.kind() == "Deployment" {
        object["metadata"]["annotations"][REVISION_ANNOTATION] = revision.number.to_string().into();
    }
    object
}

/// The `Scale` object of a workload.
pub(crate) fn scale(object: &Value) -> Value {
    let field = |name| &object["metadata"][name];
    json!({
        "kind": "Scale", "apiVersion": "autoscaling/v1",
        "metadata": {
            "name": field("name"), "namespace": field("namespace"), "resourceVersion": field("resourceVersion"),
            "uid": field("uid"), "creationTimestamp": field("creationTimestamp"),
        },
        "spec": {"replicas": object["spec"]["replicas"]},
        "status": {
            "replicas": object["status"]["replicas"].as_u64().unwrap_or_default(),
            "selector": selector_text(&object["spec"]["selector"]),
        },
    })
}

/// A selector, or the labels that a ReplicationController selects, in the syntax of `labelSelector`.
fn selector_text(selector: &Value) -> String {
    use crate::stored::{items, text};
    let labels = selector.get("matchLabels").unwrap_or(selector).as_object().into_iter().flatten();
    let labels = labels.filter_map(|(key, value)| Some(format!("{key}={}", value.as_str()?)));
    let expressions = items(&selector["matchExpressions"]).iter().map(|it| {
        let (key, values) =
            (text(&it["key"]), Vec::from_iter(items(&it["values"]).iter().map(text)));
        match text(&it["operator"]) {
            "Exists" => key.to_owned(),
            "DoesNotExist" => format!("!{key}"),
            other => format!("{key} {} ({})", other.to_lowercase(), values.join(",")),
        }
    });
    Vec::from_iter(labels.chain(expressions)).join(",")
}

/// A record with its defaults and its status; `None` if its service or balancer was removed.
fn shown(snapshot: &Snapshot, record: &Record) -> Option<Value> {
    let mut object = json!({"metadata": cluster::metadata(record.id.uid(), &record.meta)});
    if swarm_kube::WORKLOADS.contains(&record.kind()) || record.kind() == "PodDisruptionBudget" {
        object["metadata"]["generation"] = record.meta.version.0.into();
    }
    merge(&mut object, &declared(snapshot, record));
    crate::stored::set(&mut object, &["status"], Value::Null);
    let defaults = match record.kind() {
        "Pod" => return Some(Pod::bare(snapshot, record, object)),
        "Deployment"
        | "StatefulSet"
        | "DaemonSet"
        | "ReplicaSet"
        | "ReplicationController"
        | "Job"
        | "CronJob" => workload::complete(snapshot, record, &mut object)?,
        "Service" => service::complete(snapshot, record, &mut object)?,
        "HorizontalPodAutoscaler" => {
            scaling::complete_autoscaler(snapshot, record, &mut object);
            json!({"spec": {"minReplicas": 1}})
        }
        "PodDisruptionBudget" => {
            scaling::complete_budget(snapshot, record, &mut object);
            json!({})
        }
        "Secret" => {
            object["metadata"].as_object_mut()?.remove("generation");
            json!({"type": "Opaque"})
        }
        "ResourceQuota" => {
            json!({"status": swarm_kube::quota_status(&object, &snapshot.view, &record.key().home())})
        }
        "Namespace" => {
            object["metadata"]["labels"][cluster::NAME_LABEL] = record.name().into();
            json!({"status": {"phase": "Active"}})
        }
        "PersistentVolumeClaim" => claims::complete(snapshot, record, &mut object),
        _ => json!({}),
    };
    let given = std::mem::replace(&mut object, defaults);
    merge(&mut object, &given);
    former::restore(snapshot, record, &mut object);
    crate::stored::merge_status(&mut object, &record.object.json);
    Some(object)
}
