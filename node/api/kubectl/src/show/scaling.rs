//! The status of HorizontalPodAutoscalers and PodDisruptionBudgets, derived from the targeted workloads.

use serde_json::{Value, json};

use crate::budget::Count;
use crate::snapshot::{Record, Snapshot};

/// Adds the status to an autoscaler. The status has no metrics, because the measurements are not in the replicated
/// state.
pub(super) fn complete_autoscaler(snapshot: &Snapshot, record: &Record, object: &mut Value) {
    let target =
        (record.text("/spec/scaleTargetRef/kind"), record.text("/spec/scaleTargetRef/name"));
    let workloads = snapshot.workloads().filter(|it| {
        !it.is_native() && it.namespace() == record.namespace() && (it.kind(), it.name()) == target
    });
    let workloads: Vec<&Record> = workloads.collect();
    let (mut current, mut desired, mut scaled_at) = (0, 0, None);
    if let Some(workload) = workloads.first()
        && let Some(entry) = snapshot.service(workload)
    {
        current = snapshot.tasks_of(workload).iter().filter(|it| it.task.is_active()).count();
        desired = entry.service_status.desired_tasks;
        scaled_at = entry.service.scaling.as_ref().and_then(|it| it.scaled_at);
    }
    let mut status = json!({"currentReplicas": current, "desiredReplicas": desired});
    if let Some(at) = scaled_at {
        status["lastScaleTime"] = at.to_string().into();
    }
    set_status(snapshot, record, &workloads, status, object);
}

/// Adds the status to a budget. The budget applies to each selected workload separately, so each number in the
/// status is the sum over these workloads.
pub(super) fn complete_budget(snapshot: &Snapshot, record: &Record, object: &mut Value) {
    let (count, workloads) = Count::of(snapshot, record);
    let reason = if count.spare() > 0 { "SufficientPods" } else { "InsufficientPods" };
    let mut allowed = super::cluster::condition(
        "DisruptionAllowed",
        count.spare() > 0,
        reason,
        record.meta.updated_at,
    );
    allowed["message"] = "".into();
    let status = json!({
        "expectedPods": count.wanted, "currentHealthy": count.ready, "desiredHealthy": count.least,
        "disruptionsAllowed": count.spare(), "conditions": [allowed],
    });
    set_status(snapshot, record, &workloads, status, object);
}

/// Sets the status, and a `resourceVersion` that also changes when the underlying services and tasks change.
fn set_status(
    snapshot: &Snapshot,
    record: &Record,
    workloads: &[&Record],
    mut status: Value,
    object: &mut Value,
) {
    let services = workloads.iter().filter_map(|it| snapshot.service(it)).map(|it| it.service.meta);
    let tasks = workloads.iter().flat_map(|it| snapshot.tasks_of(it)).map(|it| it.task.meta);
    let version = services.chain(tasks).map(|it| it.version).fold(record.meta.version, Ord::max);
    object["metadata"]["resourceVersion"] = version.0.to_string().into();
    status["observedGeneration"] =
        crate::stored::generation(&record.object.json, &record.meta).into();
    object["status"] = status;
}
