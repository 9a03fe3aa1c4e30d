//! Objects that a version before 0.10.0 has stored keep the fields of that version, until they are written again.

use serde_json::{Value, json};

use super::{jobs, workload};
use crate::snapshot::{Record, Snapshot};
use crate::stored::{items, set, set_meta};

/// Gives the rendered `object` its former fields, if `record` is that old.
pub(super) fn restore(snapshot: &Snapshot, record: &Record, object: &mut Value) -> Option<()> {
    let stored = &snapshot.view.resources.get(&record.key())?.spec;
    if !swarm_kube::links::is_former(stored)
        || !record.object.json["metadata"]["generation"].is_null()
    {
        return None;
    }
    set_meta(object, "generation", record.meta.version.0.into());
    let (service, status) = (&snapshot.service(record)?.service, object.get_mut("status")?);
    let mut conditions = items(&status["conditions"]).to_vec();
    let (counters, since) = match record.kind() {
        "DaemonSet" => ("updatedNumberScheduled numberAvailable", None),
        "CronJob" => {
            let active = json!(items(&status["active"]));
            set(status, &["active"], active);
            return Some(());
        }
        "Job" => {
            conditions
                .retain(|it| it["type"] != "SuccessCriteriaMet" && it["type"] != "FailureTarget");
            ("active failed succeeded", jobs::runs(snapshot, record).last()?.ended_at)
        }
        _ => {
            conditions = items(&workload::conditions_of(snapshot, record, status)?).to_vec();
            let counters =
                "replicas updatedReplicas readyReplicas availableReplicas unavailableReplicas";
            (counters, Some(service.meta.updated_at))
        }
    };
    for name in counters.split(' ') {
        status.as_object_mut()?.entry(name).or_insert(0.into());
    }
    for condition in &mut conditions {
        set(condition, &["lastTransitionTime"], since?.to_string().into());
        if condition["type"] == "Available" || condition["type"] == "Complete" {
            (condition["reason"], condition["message"]) = ("".into(), "".into());
        }
    }
    status["conditions"] = conditions.into();
    if record.kind() == "StatefulSet" {
        let tasks = snapshot.tasks_of(record).iter().filter(|it| it.task.is_active());
        let oldest =
            tasks.map(|it| it.task.template_version).min().unwrap_or(service.template_version);
        status["currentRevision"] = oldest.0.to_string().into();
        status["updateRevision"] = service.template_version.0.to_string().into();
    }
    Some(())
}
