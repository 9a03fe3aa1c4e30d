//! The status of workloads, from their services and tasks.

use serde_json::{Value, json};
use swarm_control::availability::{is_available, stalled_by};
use swarm_control::holds::is_overdue;
use swarm_control::taints::admits;
use swarm_model::rollout::Replacement;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_native::types::ServiceEntry;

use super::cluster::{condition, explained};
use super::jobs;
use super::owner::Owner;
use crate::snapshot::{Record, Snapshot};

/// The advice for a rollout that has paused by itself.
pub(super) const CONTINUE: &str =
    "change the template, or try again with `kubectl rollout restart`";

/// Adds the status to the workload `object`. Returns default values for the fields that clients expect to be set,
/// or `None` if the workload's service was removed.
pub(super) fn complete(snapshot: &Snapshot, record: &Record, object: &mut Value) -> Option<Value> {
    if record.kind() == "Job" {
        jobs::add_selector(object, &Owner::of(record));
    }
    let defaults = json!({"status": counts(record.kind(), &Counts::default())});
    let Some(entry) = snapshot.service(record) else {
        return record.object.waits.then_some(defaults);
    };
    let tasks = snapshot.tasks_of(record).iter().map(|it| it.task.meta.version.0);
    let runs = jobs::runs(snapshot, record).into_iter().map(|it| it.ended.unwrap_or(it.began).0);
    let versions = tasks.chain(runs).chain([record.meta.version.0, entry.service.meta.version.0]);
    object["metadata"]["resourceVersion"] = versions.max()?.to_string().into();
    object["status"] = match (record.kind(), snapshot.view.current_run(entry.service.id)) {
        ("CronJob", _) => jobs::of_schedule(snapshot, record),
        ("Job", run) => run.map_or(json!({}), |run| jobs::status(snapshot, record, run)),
        _ => of_service(snapshot, record, entry),
    };
    Some(defaults)
}

fn of_service(snapshot: &Snapshot, record: &Record, entry: &ServiceEntry) -> Value {
    let (service, desired) = (&entry.service, entry.service_status.desired_tasks as usize);
    let tasks = snapshot.tasks_of(record).iter().map(|it| &it.task);
    // The desired number of a DaemonSet excludes nodes that are down, so their pods count only as misscheduled.
    let is_stranded =
        |task: &&Task| record.kind() == "DaemonSet" && snapshot.down_node(task).is_some();
    let (stranded, tasks): (Vec<&Task>, Vec<&Task>) =
        tasks.filter(|it| it.is_active()).partition(is_stranded);
    // If a node has a taint that a DaemonSet does not tolerate, the DaemonSet cannot replace its pod on that node.
    // As in Kubernetes, such a pod counts only as misscheduled, so that a rollout does not wait for the pod.
    let is_misscheduled = |task: &&Task| {
        let node = task.node.and_then(|id| snapshot.view.nodes.get(&id));
        record.kind() == "DaemonSet"
            && node.is_some_and(|it| it.takes_tasks() && !admits(&snapshot.view, service, it))
    };
    let (misscheduled, tasks): (Vec<&Task>, Vec<&Task>) =
        tasks.into_iter().partition(is_misscheduled);
    let count = |is_meant: &dyn Fn(&Task) -> bool| tasks.iter().filter(|it| is_meant(it)).count();
    let pods = Counts {
        desired: desired.saturating_sub(misscheduled.len()),
        updated: count(&|it| it.template_version == service.template_version),
        misscheduled: misscheduled.len() + stranded.len(),
        ..Counts::of(snapshot, service, &tasks)
    };
    let mut status = counts(record.kind(), &pods);
    let generation = crate::stored::generation(&record.object.json, &record.meta);
    status["observedGeneration"] =
        generation.saturating_sub(u64::from(snapshot.is_behind(record))).into();
    if record.kind() == "Deployment" {
        status["conditions"] = conditions(snapshot, record, service, &pods);
    } else if record.kind() == "StatefulSet" {
        let rollout = snapshot.rollout(record);
        let new = &rollout.current().hash;
        let old =
            tasks.iter().map(|it| &rollout.of_task(it).hash).find(|it| *it != new).unwrap_or(new);
        status["currentRevision"] = format!("{}-{old}", record.name()).into();
        status["updateRevision"] = format!("{}-{new}", record.name()).into();
        status["collisionCount"] = 0.into();
        if !tasks.is_empty() {
            status["currentReplicas"] = count(&|it| rollout.of_task(it).hash == *old).into();
        }
    }
    status
}

/// The pods of a workload, by state.
#[derive(Default)]
pub(super) struct Counts {
    desired: usize,
    all: usize,
    updated: usize,
    ready: usize,
    available: usize,
    misscheduled: usize,
}

impl Counts {
    /// Counts the active ones of `tasks`. The pods of a DaemonSet count once for each node.
    pub(super) fn of(snapshot: &Snapshot, service: &Service, tasks: &[&Task]) -> Self {
        let count = |is_meant: &dyn Fn(&Task) -> bool| {
            let mut slots: Vec<_> =
                tasks.iter().filter(|it| is_meant(it)).map(|it| it.slot).collect();
            slots.dedup_by(|one, other| one == other && one.ordinal().is_none());
            slots.len()
        };
        // Clients take a DaemonSet as rolled out once its pods are updated and available.
        let is_superseded = |task: &Task| {
            task.slot.ordinal().is_none()
                && task.template_version != service.template_version
                && snapshot
                    .view
                    .tasks_in(service.id, task.slot)
                    .any(|it| it.is_active() && it.id != task.id)
        };
        Self {
            all: count(&Task::is_active),
            ready: count(&|it| snapshot.is_ready(it)),
            available: count(&|it| is_available(&snapshot.view, service, it) && !is_superseded(it)),
            ..Self::default()
        }
    }
}

/// The numbers in the status of a `kind`.
pub(super) fn counts(kind: &str, pods: &Counts) -> Value {
    let Counts { desired, all, updated, ready, available, misscheduled } = *pods;
    let missing = desired.saturating_sub(available);
    let mut fields =
        vec![("replicas", all), ("availableReplicas", available), ("readyReplicas", ready)];
    // This many fields, from the first one on, are present even if they are zero.
    let required = match kind {
        "Job" | "CronJob" => 0,
        "Deployment" => {
            fields.extend([("updatedReplicas", updated), ("unavailableReplicas", missing)]);
            0
        }
        "StatefulSet" => {
            fields.push(("updatedReplicas", updated));
            2
        }
        "DaemonSet" => {
            fields = vec![
                ("desiredNumberScheduled", desired),
                ("currentNumberScheduled", all),
                ("numberReady", ready),
                ("numberMisscheduled", misscheduled),
                ("updatedNumberScheduled", updated),
                ("numberAvailable", available),
                ("numberUnavailable", missing),
            ];
            4
        }
        _ => {
            fields.push(("fullyLabeledReplicas", all));
            1
        }
    };
    fields
        .into_iter()
        .enumerate()
        .filter(|(at, it)| *at < required || it.1 > 0)
        .map(|it| it.1)
        .collect()
}

/// The conditions of a Deployment.
fn conditions(snapshot: &Snapshot, record: &Record, service: &Service, pods: &Counts) -> Value {
    let since = service.meta.updated_at;
    let rules = service.spec.rollout.as_ref().filter(|it| it.replacement == Replacement::Rolling);
    let available = match pods.available + rules.map_or(0, |it| it.limits(pods.desired, false).1)
        >= pods.desired
    {
        true => (
            "Available",
            true,
            "MinimumReplicasAvailable",
            "Deployment has minimum availability.".to_owned(),
        ),
        false => (
            "Available",
            false,
            "MinimumReplicasUnavailable",
            "Deployment does not have minimum availability.".to_owned(),
        ),
    };
    let is_late = stalled_by(&snapshot.view, service).is_some()
        || snapshot.tasks_of(record).iter().any(|it| is_overdue(service, &it.task));
    let set =
        format!("ReplicaSet \"{}-{}\"", record.name(), snapshot.rollout(record).current().hash);
    let is_paused = record.object.json["spec"]["paused"] == true;
    let (holds, reason, message) = match service.update.as_ref().filter(|_| service.is_paused()) {
        _ if is_paused => (true, "DeploymentPaused", "Deployment is paused".to_owned()),
        Some(update) => {
            (false, "ProgressDeadlineExceeded", format!("{}; {CONTINUE}", update.reason))
        }
        None if is_late => {
            (false, "ProgressDeadlineExceeded", format!("{set} has timed out progressing."))
        }
        None if pods.updated == pods.all && pods.available >= pods.desired => {
            (true, "NewReplicaSetAvailable", format!("{set} has successfully progressed."))
        }
        None => (true, "ReplicaSetUpdated", format!("{set} is progressing.")),
    };
    let mut both = [available, ("Progressing", holds, reason, message)].map(
        |(kind, holds, reason, message)| {
            let mut condition = explained(condition(kind, holds, reason, since), &message);
            condition["lastUpdateTime"] = since.to_string().into();
            condition
        },
    );
    if is_paused {
        both[1]["status"] = "Unknown".into();
    }
    both.to_vec().into()
}

/// The conditions that a Deployment would have with the counters in `status`.
pub(super) fn conditions_of(snapshot: &Snapshot, record: &Record, status: &Value) -> Option<Value> {
    let entry = snapshot.service(record)?;
    let [all, updated, available] = ["replicas", "updatedReplicas", "availableReplicas"]
        .map(|name| status[name].as_u64().and_then(|it| it.try_into().ok()).unwrap_or(0));
    let desired = entry.service_status.desired_tasks as usize;
    let pods = Counts { desired, all, updated, available, ..Counts::default() };
    Some(conditions(snapshot, record, &entry.service, &pods))
}

#[cfg(test)]
mod tests {
    use swarm_model::service::ServiceMode;

    use super::of_service;
    use crate::snapshot::testing::with_down_node;

    #[test]
    fn pod_of_a_daemon_set_on_a_down_node_is_only_misscheduled() {
        let snapshot = with_down_node("DaemonSet", ServiceMode::Global {});
        let status = of_service(&snapshot, &snapshot.records[0], &snapshot.services[0]);
        for name in [
            "desiredNumberScheduled",
            "currentNumberScheduled",
            "updatedNumberScheduled",
            "numberReady",
        ] {
            assert_eq!(status[name], 2, "{name}");
        }
        assert_eq!(status["numberMisscheduled"], 1);
    }
}
