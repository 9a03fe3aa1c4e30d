//! The status of workloads, from their services and tasks.

use serde_json::{Value, json};
use swarm_control::holds::is_overdue;
use swarm_control::taints::admits;
use swarm_model::task::Task;
use swarm_native::types::ServiceEntry;

use super::cluster::condition;
use super::jobs;
use crate::snapshot::{Record, Snapshot};

/// The advice for a rollout that has paused by itself.
pub(super) const CONTINUE: &str =
    "change the template, or try again with `kubectl rollout restart`";

/// Adds the status to the workload `object`. Returns default values for the fields that clients expect to be set,
/// or `None` if the workload's service was removed.
pub(super) fn complete(snapshot: &Snapshot, record: &Record, object: &mut Value) -> Option<Value> {
    let rolling = |field: &str, limits: Value| match object["spec"][field]["type"].as_str() {
        None | Some("RollingUpdate") => json!({"type": "RollingUpdate", "rollingUpdate": limits}),
        Some(_) => json!({}),
    };
    let defaults = match record.kind() {
        "Deployment" => {
            let limits = json!({"maxSurge": "25%", "maxUnavailable": "25%"});
            json!({"replicas": 1, "strategy": rolling("strategy", limits)})
        }
        "StatefulSet" => json!({"replicas": 1, "updateStrategy": {"type": "RollingUpdate"}}),
        "DaemonSet" => {
            let limits = json!({"maxSurge": 0, "maxUnavailable": 1});
            json!({"updateStrategy": rolling("updateStrategy", limits)})
        }
        "Job" => {
            let selector = json!({"matchLabels": {"job-name": record.name()}});
            json!({"parallelism": 1, "suspend": false, "selector": selector})
        }
        "CronJob" => json!({"concurrencyPolicy": "Allow", "suspend": false}),
        _ => json!({"replicas": 1}),
    };
    let defaults = json!({"spec": defaults, "status": {}});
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
    let desired = desired.saturating_sub(misscheduled.len());
    let updated = tasks.iter().filter(|it| it.template_version == service.template_version).count();
    let (all, ready) = (tasks.len(), tasks.iter().filter(|it| snapshot.is_ready(it)).count());
    let generation = record.meta.version.0 - u64::from(snapshot.is_behind(record));
    let since = service.meta.updated_at;
    if record.kind() == "DaemonSet" {
        return json!({
            "observedGeneration": generation, "desiredNumberScheduled": desired, "currentNumberScheduled": all,
            "updatedNumberScheduled": updated, "numberReady": ready, "numberAvailable": ready,
            "numberMisscheduled": misscheduled.len() + stranded.len(),
        });
    }
    let is_late = service.is_paused() || tasks.iter().any(|it| is_overdue(service, it));
    let progress = match (is_late, updated == all && ready >= desired) {
        (true, _) => "ProgressDeadlineExceeded",
        (false, true) => "NewReplicaSetAvailable",
        (false, false) => "ReplicaSetUpdated",
    };
    let mut progress = condition("Progressing", !is_late, progress, since);
    if let Some(update) = service.update.as_ref().filter(|_| service.is_paused()) {
        progress["message"] = format!("{}; {CONTINUE}", update.reason).into();
    }
    if record.object.json["spec"]["paused"] == true {
        (progress["status"], progress["reason"]) = ("Unknown".into(), "DeploymentPaused".into());
    }
    let mut status = json!({
        "observedGeneration": generation, "replicas": all, "updatedReplicas": updated, "readyReplicas": ready,
        "availableReplicas": ready, "unavailableReplicas": desired.saturating_sub(ready),
        "conditions": [
            condition("Available", ready >= desired, "", since),
            progress,
        ],
    });
    if record.kind() == "StatefulSet" {
        let oldest =
            tasks.iter().map(|it| it.template_version).min().unwrap_or(service.template_version);
        status["currentRevision"] = oldest.0.to_string().into();
        status["updateRevision"] = service.template_version.0.to_string().into();
        status["currentReplicas"] = all.into();
    }
    status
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
