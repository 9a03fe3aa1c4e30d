//! Shows tasks as pods. Each pod belongs to a workload, such as a Deployment or a Job. A workload's *record* is
//! the stored copy of the applied object.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use swarm_kube::{implied_metadata, pod_name};
use swarm_model::amendment::{Amendment, TaskMetadata};
use swarm_model::ordering::OrderBy as _;
use swarm_model::task::Task;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::template::{Context, expand, stored};
use swarm_native::types::TaskEntry;

use super::cluster::metadata;
use super::draft::Draft;
use super::owner::Owner;
use super::{jobs, pod_status};
use crate::snapshot::{Record, Snapshot};

/// A task that is shown as a pod: it has not ended, it is the current task of its slot, or its job keeps it after
/// its end.
#[derive(Debug)]
pub(crate) struct Pod<'a> {
    /// The record of the pod's workload.
    pub(crate) record: &'a Record,
    pub(crate) name: String,
    pub(crate) task: &'a TaskEntry,
    /// The slot's earlier tasks that had the same template and ended without being stopped, newest first.
    pub(crate) earlier: Vec<&'a TaskEntry>,
}

/// The pods of all workloads, except for objects of the kind Pod.
pub(super) fn drafts<'a>(snapshot: &'a Snapshot) -> Vec<Draft<'a>> {
    let draft = |pod: Pod<'a>| {
        let task = &pod.task.task;
        let added = pod.added(snapshot).and_then(|it| it["version"].as_u64());
        let node = (
            pod.node_name(snapshot),
            pod_status::host(snapshot, task),
            snapshot.down_node(task).is_some(),
        );
        let inputs = (
            task.id,
            task.meta.version,
            pod.earlier.len(),
            node,
            added,
            snapshot.is_ready(task),
            pod.record.id,
        );
        let (namespace, name) = (pod.record.namespace(), pod.name.clone());
        Draft::new(namespace, name, move || Some(pod.json(snapshot))).stamped(inputs)
    };
    Pod::all(snapshot).into_iter().filter(|it| it.record.kind() != "Pod").map(draft).collect()
}

fn grace_ms(task: &Task) -> u64 {
    task.amendment.as_ref().and_then(|it| it.stop_grace_ms).unwrap_or(task.template.stop_grace_ms)
}

impl<'a> Pod<'a> {
    pub(crate) fn all(snapshot: &'a Snapshot) -> Vec<Self> {
        let mut all: Vec<Self> =
            snapshot.workloads().flat_map(|record| Self::of(snapshot, record)).collect();
        let mut terminating: Vec<Self> =
            snapshot.terminating().map(|(record, entry)| Self::new(record, entry)).collect();
        if !terminating.is_empty() {
            // If a StatefulSet is deleted and created again, its new pods have the same names as the terminating
            // ones. Only the new pods are shown.
            let key = |it: &Self| (it.record.namespace(), it.name.clone());
            let mut names: BTreeSet<_> = all.iter().map(key).collect();
            terminating.retain(|it| names.insert(key(it)));
        }
        all.extend(terminating);
        all
    }

    /// The pod of a task, without the earlier tasks of its slot.
    pub(super) fn new(record: &'a Record, entry: &'a TaskEntry) -> Self {
        let (task, template) = (&entry.task, stored(&pod_name(record.kind(), record.name())));
        let name = expand(&template, &Context::of(task.service, "", task.id, task.slot));
        let name = name
            .ok()
            .filter(|_| record.kind() != "Pod")
            .unwrap_or_else(|| record.name().to_owned());
        Self { record, name, task: entry, earlier: Vec::new() }
    }

    pub(crate) fn uid(&self) -> String {
        match self.record.kind() {
            "Pod" => self.record.id.uid().to_string(),
            _ => self.task.task.id.uid().to_string(),
        }
    }

    /// The pods of a workload.
    pub(crate) fn of(snapshot: &'a Snapshot, record: &'a Record) -> Vec<Self> {
        let Some(service) = snapshot.service(record).map(|it| &it.service) else {
            return Vec::new();
        };
        let run = snapshot.view.current_run(service.id).map(|it| it.number);
        let mut pods = BTreeMap::new();
        let has_ended = |it: &TaskEntry| it.task.status.state.is_terminal();
        let was_stopped = |it: &TaskEntry| it.task.status.state == ObservedState::Shutdown;
        for slot in snapshot.tasks_of(record).chunk_by(|one, next| one.task.slot == next.task.slot)
        {
            let mut tasks: Vec<&TaskEntry> = slot.iter().collect();
            tasks.order_by_key(|it| std::cmp::Reverse(it.task.meta.created_at));
            for (at, entry) in tasks.iter().enumerate() {
                let task = &entry.task;
                // Jobs keep their ended pods. Other workloads keep an ended pod only if nothing has replaced it.
                let is_kept = match task.slot.run() {
                    Some(own)
                        if snapshot
                            .view
                            .runs
                            .get(&(service.id, own))
                            .is_none_or(|it| it.is_dismissed) =>
                    {
                        false
                    }
                    Some(_)
                        if task.has_timed_out(
                            service.spec.run_rules.as_ref().and_then(|it| it.task_deadline_ms),
                        ) =>
                    {
                        true
                    }
                    // A pod that was deleted or evicted is gone as soon as its task has stopped.
                    Some(_) if was_stopped(entry) && record.kind() != "Pod" => false,
                    Some(own) => service.spec.schedule.is_some() || Some(own) == run,
                    None => at == 0 && entry.current && !was_stopped(entry),
                };
                let is_gone =
                    has_ended(entry) && (!is_kept || task.desired == DesiredState::Remove);
                let is_forced = task.desired > DesiredState::Running
                    && grace_ms(task) == 0
                    && task.template.stop_grace_ms > 0;
                // The pod of a StatefulSet stays until a user deletes it by force.
                let is_lost = snapshot.is_abandoned(task) && !service.spec.has_identity();
                if (is_gone || is_forced || is_lost) && !task.is_pinned() {
                    continue;
                }
                let is_earlier = |it: &&TaskEntry| {
                    has_ended(it)
                        && !was_stopped(it)
                        && it.task.template_version == task.template_version
                        && task.status.containers.is_empty()
                };
                let earlier = tasks[at + 1..].iter().copied().filter(is_earlier).collect();
                let pod = Self { earlier, ..Self::new(record, entry) };
                // A task and its replacement may have the same pod name. The newer task is shown.
                pods.entry(pod.name.clone()).or_insert(pod);
            }
        }
        pods.into_values().collect()
    }

    /// The object that controls this pod.
    pub(super) fn owner(&self, snapshot: &Snapshot) -> Owner {
        let (record, task) = (self.record, &self.task.task);
        match (record.kind(), task.slot.run()) {
            ("Deployment", _) => {
                Owner::below(record, "ReplicaSet", &snapshot.rollout(record).of_task(task).hash)
            }
            ("CronJob", Some(run)) => Owner::below(record, "Job", run),
            _ => Owner::of(record),
        }
    }

    /// For each claim template of the pod's workload: the name of the volume, the name of the pod's claim, and the
    /// template.
    pub(super) fn claims(&self) -> Vec<(&'a str, String, &'a Value)> {
        let templates = self.record.object.json["spec"]["volumeClaimTemplates"].as_array();
        let entry = |template: &'a Value| {
            let volume = template["metadata"]["name"].as_str()?;
            Some((volume, format!("{volume}-{}", self.name), template))
        };
        templates.into_iter().flatten().filter_map(entry).collect()
    }

    /// The pod's address in the pod network.
    pub(super) fn address(&self) -> Option<String> {
        self.task.addresses.first().map(ToString::to_string)
    }

    /// An object of the kind Pod, with the status of its task.
    pub(super) fn bare(snapshot: &Snapshot, record: &Record, mut object: Value) -> Value {
        crate::defaults::add(&mut object);
        object["status"] = pod_status::pending(&object["spec"]);
        if object["metadata"]["deletionTimestamp"].is_string() {
            object["status"]["phase"] = "Failed".into();
        }
        if let Some(pod) = Pod::of(snapshot, record).first() {
            pod.add_status(snapshot, &mut object);
        }
        object
    }

    /// The labels and annotations that were added to this pod, with their version.
    fn added(&self, snapshot: &Snapshot) -> Option<&'a Value> {
        let pods = &snapshot.pod_metadata(self.record).pods;
        if pods.is_empty() { None } else { pods.get(&self.uid()) }
    }

    /// Renders the pod of a workload. For an object of the kind Pod, see [`Self::bare`].
    pub(crate) fn json(&self, snapshot: &Snapshot) -> Value {
        let (task, owner) = (&self.task.task, self.owner(snapshot));
        let revision = snapshot.rollout(self.record).of_task(task);
        let (template, mut metadata) = (&revision.template, metadata(task.id.uid(), &task.meta));
        (metadata["name"], metadata["namespace"]) =
            (self.name.as_str().into(), self.record.namespace().into());
        let own = self.amendment(&revision.hash);
        for field in ["labels", "annotations"] {
            metadata[field] =
                template["metadata"][field].as_object().cloned().unwrap_or_default().into();
        }
        if owner.kind == "Job" {
            jobs::add_labels(&mut metadata["labels"], &owner);
        }
        (metadata["generateName"], metadata["generation"]) =
            (format!("{}-", owner.name).into(), 1.into());
        if let Some(added) = self.added(snapshot) {
            for field in ["labels", "annotations"] {
                for (key, value) in added[field].as_object().into_iter().flatten() {
                    metadata[field][key] = value.clone();
                }
            }
            let version = added["version"].as_u64().unwrap_or_default().max(task.meta.version.0);
            metadata["resourceVersion"] = version.to_string().into();
        }
        for (field, overrides) in [("labels", own.labels), ("annotations", own.annotations)] {
            crate::patch::merge(&mut metadata[field], &json!(overrides));
        }
        super::cluster::omit_empty(&mut metadata, &[]);
        if snapshot.view.services.get(&task.service).is_none_or(|it| !it.spec.is_orphaned) {
            metadata["ownerReferences"] = owner.references();
        }
        let mut object = json!({
            "kind": "Pod", "apiVersion": "v1", "metadata": metadata, "spec": template["spec"],
        });
        for (name, claim, _template) in self.claims() {
            // A claim template replaces a volume with the same name.
            let mut volumes = object["spec"]["volumes"].as_array().cloned().unwrap_or_default();
            volumes.retain(|it| it["name"] != name);
            volumes.push(json!({"name": name, "persistentVolumeClaim": {"claimName": claim}}));
            object["spec"]["volumes"] = volumes.into();
        }
        if self.record.kind() == "StatefulSet" {
            object["spec"]["hostname"] = self.name.as_str().into();
            object["spec"]["subdomain"] = self.record.text("/spec/serviceName").into();
        }
        crate::defaults::add(&mut object);
        self.add_status(snapshot, &mut object);
        object
    }

    /// The task's labels and annotations, including those that Kubernetes' controllers would set. An older task
    /// lacks them.
    fn amendment(&self, hash: &str) -> Amendment {
        let (task, mut all) = (&self.task.task, Amendment::default());
        if let Some(own) = &task.amendment {
            (all.labels, all.annotations) = (own.labels.clone(), own.annotations.clone());
        }
        let implied = implied_metadata(self.record.kind(), self.record.name(), hash, false);
        all.follow(&TaskMetadata::default(), &implied, task.slot);
        all
    }

    fn node_name(&self, snapshot: &Snapshot) -> Option<String> {
        Some(snapshot.view.unique_name(snapshot.view.nodes.get(&self.task.task.node?)?))
    }

    /// Whether the pod was stopped at its deadline.
    pub(super) fn is_late(&self, snapshot: &Snapshot, deadline_ms: Option<u64>) -> bool {
        let task = &self.task.task;
        let run = snapshot.view.current_run(task.service).filter(|_| self.record.kind() == "Pod");
        task.has_timed_out(deadline_ms)
            || run.is_some_and(|it| jobs::reason_of(it).0 == "DeadlineExceeded")
    }

    /// Adds the status, and what clients have written to the running pod.
    fn add_status(&self, snapshot: &Snapshot, object: &mut Value) {
        let (task, notes) = (&self.task.task, Self::notes(&self.task.task));
        for part in ["metadata", "spec"].into_iter().filter(|it| notes[it].is_object()) {
            crate::patch::merge(&mut object[part], &notes[part]);
        }
        for list in ["/spec/containers", "/spec/initContainers"] {
            for container in
                object.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
            {
                if let Some(image) =
                    container["name"].as_str().and_then(|it| notes["images"].get(it))
                {
                    container["image"] = image.clone();
                }
            }
        }
        object["status"] = pod_status::status(snapshot, self, &object["spec"]);
        crate::stored::merge_status(object, &notes);
        if let Some(name) = self.node_name(snapshot) {
            object["spec"]["nodeName"] = name.into();
        }
        if self.record.kind() == "Pod" {
            let version = task.meta.version.max(self.record.meta.version);
            object["metadata"]["resourceVersion"] = version.0.to_string().into();
        } else if task.desired > DesiredState::Running && (task.holds_node() || task.is_pinned()) {
            let grace = std::time::Duration::from_millis(grace_ms(task));
            object["metadata"]["deletionTimestamp"] =
                task.meta.updated_at.after(grace).to_string().into();
            object["metadata"]["deletionGracePeriodSeconds"] = grace.as_secs().into();
        }
    }

    /// The parts of a Pod that clients have written, and that only they read.
    pub(crate) fn notes(task: &Task) -> Value {
        let notes = task.amendment.as_ref().and_then(|it| serde_json::from_str(&it.notes).ok());
        Value::Object(notes.unwrap_or_default())
    }
}
