//! The revisions of workloads: the ReplicaSets of Deployments, and the ControllerRevisions of StatefulSets and
//! DaemonSets. Here a revision is one of a workload's pod templates, not a log index.

use serde_json::{Value, json};
use swarm_kube::{REVISION_ANNOTATION, Revision};
use swarm_model::task::Task;

use super::draft::Draft;
use super::owner::Owner;
use super::workload::{Counts, counts};
use crate::snapshot::{Record, Snapshot};

/// The name of the label that holds the hash of a pod's template. The name depends on the kind of the pod's
/// workload.
fn hash_label(kind: &str) -> Option<&'static str> {
    match kind {
        "Deployment" => Some("pod-template-hash"),
        "StatefulSet" | "DaemonSet" => Some("controller-revision-hash"),
        _ => None,
    }
}

/// The ReplicaSets of all Deployments.
pub(super) fn replica_sets(snapshot: &Snapshot) -> Vec<Draft<'_>> {
    let mut all = Vec::new();
    for record in snapshot.workloads().filter(|it| it.kind() == "Deployment") {
        let tasks = snapshot.tasks_of(record).iter().map(|it| &it.task);
        for revision in snapshot.rollout(record).with_those_of(tasks.filter(|it| it.takes_slot())) {
            let owner = Owner::below(record, "ReplicaSet", &revision.hash);
            let name = owner.name.clone();
            let render = move || replica_set(snapshot, record, revision, &owner);
            all.push(Draft::new(record.namespace(), name, render));
        }
    }
    all
}

/// The ControllerRevisions of all StatefulSets and DaemonSets.
pub(super) fn controller_revisions(snapshot: &Snapshot) -> Vec<Draft<'_>> {
    let mut all = Vec::new();
    for record in snapshot.workloads().filter(|it| matches!(it.kind(), "StatefulSet" | "DaemonSet"))
    {
        for revision in snapshot.rollout(record).with_those_of(std::iter::empty()) {
            let owner = Owner::below(record, "ControllerRevision", &revision.hash);
            all.push(Draft::new(record.namespace(), owner.name.clone(), move || {
                let mut object = common(snapshot, record, revision, &owner, &[])?;
                // To roll back to this revision, kubectl sends the field `data` as a patch.
                let mut template = revision.template.clone();
                template["$patch"] = "replace".into();
                object["data"] = json!({"spec": {"template": template}});
                object["revision"] = revision.number.into();
                Some(object)
            }));
        }
    }
    all
}

/// The kind and the metadata of a revision's object.
fn common(
    snapshot: &Snapshot,
    record: &Record,
    revision: &Revision,
    owner: &Owner,
    tasks: &[&Task],
) -> Option<Value> {
    let service = &snapshot.service(record)?.service;
    let versions = tasks.iter().map(|it| it.meta.version);
    let version = versions.chain([record.meta.version, service.meta.version]).max()?;
    let created = snapshot.rollout(record).created_at(revision).unwrap_or(service.meta.created_at);
    let mut object = owner.object(record, created, version.0);
    let mut labels = revision.template["metadata"]["labels"].clone();
    labels[hash_label(record.kind())?] = revision.hash.as_str().into();
    object["metadata"]["labels"] = labels;
    object["metadata"]["annotations"] = revision.annotations.clone();
    Some(object)
}

fn replica_set(
    snapshot: &Snapshot,
    record: &Record,
    revision: &Revision,
    owner: &Owner,
) -> Option<Value> {
    let rollout = snapshot.rollout(record);
    let tasks = snapshot.tasks_of(record).iter().map(|it| &it.task);
    let tasks: Vec<&Task> = tasks.filter(|it| rollout.of_task(it).hash == revision.hash).collect();
    let mut object = common(snapshot, record, revision, owner, &tasks)?;
    let active = tasks.iter().filter(|it| it.is_active()).count();
    let is_alone =
        snapshot.tasks_of(record).iter().filter(|it| it.task.is_active()).count() == active;
    let desired = match is_alone && revision.hash == rollout.current().hash {
        true => snapshot.service(record)?.service_status.desired_tasks as usize,
        false => active,
    };
    let (mut template, mut selector) =
        (revision.template.clone(), record.object.json["spec"]["selector"].clone());
    template["metadata"]["labels"] = object["metadata"]["labels"].clone();
    selector["matchLabels"][hash_label(record.kind())?] = revision.hash.as_str().into();
    if revision.number > 0 {
        object["metadata"]["annotations"][REVISION_ANNOTATION] = revision.number.to_string().into();
    }
    let generation = crate::stored::generation(&record.object.json, &record.meta);
    object["metadata"]["generation"] = generation.into();
    object["spec"] = json!({"replicas": desired, "selector": selector, "template": template});
    let pods = Counts::of(snapshot, &snapshot.service(record)?.service, &tasks);
    object["status"] = counts("ReplicaSet", &pods);
    object["status"]["observedGeneration"] = generation.into();
    crate::defaults::add(&mut object);
    Some(object)
}
