//! The status of workloads, from their services and tasks.

use serde_json::{Value, json};
use swarm_model::task_state::DesiredState;
use swarm_node::api::types::ServiceEntry;

use super::cluster::condition;
use crate::snapshot::{Record, Snapshot};

/// Adds the status to a workload, and returns the defaults that clients need; `None` if its service was removed.
pub(super) fn complete(snapshot: &Snapshot, record: &Record, object: &mut Value) -> Option<Value> {
    let rolling = json!({"type": "RollingUpdate"});
    let defaults = match record.kind() {
        "Deployment" => json!({"replicas": 1, "strategy": rolling}),
        "StatefulSet" => json!({"replicas": 1, "updateStrategy": rolling}),
        "DaemonSet" => json!({"updateStrategy": rolling}),
        "Job" => {
            json!({"parallelism": 1, "selector": {"matchLabels": {"job-name": record.name()}}})
        }
        "CronJob" => json!({"concurrencyPolicy": "Allow", "suspend": false}),
        _ => json!({"replicas": 1}),
    };
    let defaults = json!({"spec": defaults, "status": {}});
    let Some(entry) = snapshot.service(record) else {
        return record.object.waits.then_some(defaults);
    };
    let tasks =
        snapshot.tasks.iter().map(|it| &it.task).filter(|it| it.service == entry.service.id);
    let versions =
        tasks.map(|it| it.meta.version).chain([record.meta.version, entry.service.meta.version]);
    object["metadata"]["resourceVersion"] = versions.max()?.0.to_string().into();
    object["status"] = match entry.service.spec.mode.is_job() {
        true => of_job(entry),
        false => of_service(snapshot, record, entry),
    };
    Some(defaults)
}

fn of_service(snapshot: &Snapshot, record: &Record, entry: &ServiceEntry) -> Value {
    let (service, desired) = (&entry.service, entry.service_status.desired_tasks as usize);
    let tasks = snapshot.tasks.iter().map(|it| &it.task).filter(|it| it.service == service.id);
    let tasks: Vec<_> = tasks
        .filter(|it| it.desired <= DesiredState::Running && !it.status.state.is_terminal())
        .collect();
    let updated = tasks.iter().filter(|it| it.template_version == service.template_version).count();
    let (all, ready) = (tasks.len(), tasks.iter().filter(|it| it.takes_work()).count());
    // While a workload waits for missing objects, its service is older than its record.
    let is_behind = record.object.waits && service.meta.version < record.meta.version;
    let (generation, since) =
        (record.meta.version.0 - u64::from(is_behind), service.meta.updated_at);
    if record.kind() == "DaemonSet" {
        return json!({
            "observedGeneration": generation, "desiredNumberScheduled": desired, "currentNumberScheduled": all,
            "updatedNumberScheduled": updated, "numberReady": ready, "numberAvailable": ready,
            "numberMisscheduled": 0,
        });
    }
    let progress = match (service.is_paused(), updated == all && ready >= desired) {
        (true, _) => "ProgressDeadlineExceeded",
        (false, true) => "NewReplicaSetAvailable",
        (false, false) => "ReplicaSetUpdated",
    };
    let mut status = json!({
        "observedGeneration": generation, "replicas": all, "updatedReplicas": updated, "readyReplicas": ready,
        "availableReplicas": ready, "unavailableReplicas": desired.saturating_sub(ready),
        "conditions": [
            condition("Available", ready >= desired, "", since),
            condition("Progressing", !service.is_paused(), progress, since),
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

fn of_job(entry: &ServiceEntry) -> Value {
    let Some(run) = &entry.run_status else { return json!({}) };
    if entry.service.spec.schedule.is_some() {
        return json!({"lastScheduleTime": run.started_at.to_string()});
    }
    let is_complete = run.succeeded >= run.completions;
    let end = run
        .ended_at
        .map(|at| condition(if is_complete { "Complete" } else { "Failed" }, true, "", at));
    json!({
        "active": run.running, "succeeded": run.succeeded, "failed": run.failures,
        "startTime": run.started_at.to_string(),
        "completionTime": run.ended_at.filter(|_| is_complete).map(|at| at.to_string()),
        "conditions": end.into_iter().collect::<Value>(),
    })
}
