//! Pods: the tasks of workloads.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarm_kube::pod_name;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::template::{Context, expand, stored};
use swarm_node::api::types::TaskEntry;

use super::cluster::{condition, metadata};
use crate::snapshot::{Record, Snapshot};

/// A task that is the current one of its slot, or still runs.
#[derive(Debug)]
pub(crate) struct Pod<'a> {
    /// Its workload.
    pub(crate) record: &'a Record,
    pub(crate) name: String,
    pub(crate) task: &'a TaskEntry,
    /// The ended tasks of its slot with the same template, the newest first.
    pub(crate) earlier: Vec<&'a TaskEntry>,
}

impl<'a> Pod<'a> {
    pub(crate) fn all(snapshot: &'a Snapshot) -> Vec<Self> {
        snapshot.records.iter().flat_map(|record| Self::of(snapshot, record)).collect()
    }

    /// The pods of a workload.
    pub(super) fn of(snapshot: &'a Snapshot, record: &'a Record) -> Vec<Self> {
        let Some(service) = snapshot.service(record).map(|it| &it.service) else {
            return Vec::new();
        };
        let mut tasks: Vec<&TaskEntry> =
            snapshot.tasks.iter().filter(|it| it.task.service == service.id).collect();
        tasks.sort_by_key(|it| std::cmp::Reverse(it.task.meta.created_at));
        let (template, mut pods) =
            (stored(&pod_name(record.kind(), record.name())), BTreeMap::new());
        let has_ended = |it: &TaskEntry| it.task.status.state.is_terminal();
        for task in tasks
            .iter()
            .filter(|it| !has_ended(it) || it.current && it.task.desired != DesiredState::Remove)
        {
            let context = Context::of(service.id, "", task.task.id, task.task.slot);
            let name = expand(&template, &context).unwrap_or_default();
            let place = |it: &TaskEntry| (it.task.slot, it.task.template_version);
            let is_earlier = |it: &&TaskEntry| {
                has_ended(it) && it.task.id != task.task.id && place(it) == place(task)
            };
            let earlier = tasks.iter().copied().filter(is_earlier).collect();
            // A task and its replacement may have the same name.
            pods.entry(name.clone()).or_insert(Self { record, name, task, earlier });
        }
        pods.into_values().collect()
    }

    /// Its address in the network of pods.
    pub(super) fn address(&self) -> Option<String> {
        self.task.addresses.first().map(ToString::to_string)
    }

    /// An object of the kind Pod, with the status of its task.
    pub(super) fn bare(snapshot: &Snapshot, record: &Record, mut object: Value) -> Value {
        object["status"] = json!({"phase": "Pending"});
        if let Some(pod) = Pod::of(snapshot, record).first() {
            pod.add_status(&mut object);
        }
        object
    }

    /// The pod of a workload.
    pub(super) fn json(&self) -> Value {
        let (workload, task) = (&self.record.object.json, &self.task.task);
        let template = workload
            .pointer("/spec/jobTemplate/spec/template")
            .unwrap_or(&workload["spec"]["template"]);
        let mut metadata = metadata(task.id, &task.meta);
        (metadata["name"], metadata["namespace"]) =
            (self.name.as_str().into(), self.record.namespace().into());
        let mut labels =
            task.template.runtime.container().map(|it| it.labels.clone()).unwrap_or_default();
        labels.retain(|name, _| !name.starts_with("io.kubernetes.pod."));
        (metadata["labels"], metadata["annotations"]) =
            (json!(labels), template["metadata"]["annotations"].clone());
        metadata["ownerReferences"] = json!([{
            "apiVersion": workload["apiVersion"], "kind": workload["kind"], "name": self.record.name(),
            "uid": self.record.id, "controller": true,
        }]);
        let mut object = json!({
            "kind": "Pod", "apiVersion": "v1", "metadata": metadata, "spec": template["spec"],
        });
        self.add_status(&mut object);
        object
    }

    fn add_status(&self, object: &mut Value) {
        let (task, status) = (&self.task.task, &self.task.task.status);
        let (since, message) = (
            status.since.to_string(),
            if status.error.is_empty() { &status.message } else { &status.error },
        );
        let code =
            status.exit.as_ref().and_then(|it| it.code.or(it.signal.map(|signal| 128 + signal)));
        let ended = |reason| {
            json!({
                "terminated": {
                    "reason": reason, "message": message, "exitCode": code.unwrap_or(1), "finishedAt": since,
                },
            })
        };
        let waits = |reason| json!({"waiting": {"reason": reason, "message": message}});
        let (phase, state) = match status.state {
            ObservedState::Running => ("Running", json!({"running": {"startedAt": since}})),
            ObservedState::Complete => ("Succeeded", ended("Completed")),
            state if state.is_terminal() => ("Failed", ended("Error")),
            _ if task.node.is_none() => ("Pending", waits("Pending")),
            _ if !self.earlier.is_empty() => ("Pending", waits("CrashLoopBackOff")),
            _ => ("Pending", waits("ContainerCreating")),
        };
        let is_ready = task.takes_work();
        // A task has one state for all its containers.
        let container = |it: &Value| {
            json!({
                "name": it["name"], "image": it["image"], "imageID": "", "ready": is_ready,
                "restartCount": self.earlier.len(), "state": state,
            })
        };
        let containers: Value =
            object["spec"]["containers"].as_array().into_iter().flatten().map(container).collect();
        object["status"] = json!({
            "phase": phase, "podIP": self.address(), "startTime": task.meta.created_at.to_string(),
            "containerStatuses": containers,
            "conditions": [
                condition("Ready", is_ready, "", status.since),
                condition("PodScheduled", task.node.is_some(), "", task.meta.created_at),
            ],
        });
        object["spec"]["nodeName"] = self.task.node_hostname.as_str().into();
        let version = task.meta.version.max(self.record.meta.version);
        object["metadata"]["resourceVersion"] = version.0.to_string().into();
        if task.desired > DesiredState::Running && !status.state.is_terminal() {
            object["metadata"]["deletionTimestamp"] = task.meta.updated_at.to_string().into();
        }
    }
}
