//! Shows the status of Kubernetes Jobs and CronJobs. Each run of a CronJob is shown as a Job.

use serde_json::{Value, json};
use swarm_model::job::{Run, RunPhase};
use swarm_model::service::ServiceMode;
use swarm_model::task::Task;

use super::cluster::condition;
use super::draft::Draft;
use super::owner::Owner;
use crate::snapshot::{Record, Snapshot};

/// The label with the name of a pod's Job.
pub(super) const NAME_LABEL: &str = "job-name";

/// The stored runs of a job, the oldest first.
pub(super) fn runs<'a>(snapshot: &'a Snapshot, record: &Record) -> Vec<&'a Run> {
    let service = snapshot.service(record).into_iter();
    service.flat_map(|it| snapshot.view.runs_of(it.service.id)).map(AsRef::as_ref).collect()
}

fn has_started(run: &&Run) -> bool {
    !matches!(run.phase, RunPhase::Skipped { .. })
}

fn tasks<'a>(snapshot: &'a Snapshot, record: &Record, run: &Run) -> Vec<&'a Task> {
    let all = snapshot.tasks_of(record).iter().map(|it| &it.task);
    all.filter(|it| it.slot.run() == Some(run.number)).collect()
}

/// The Jobs of all CronJobs.
pub(super) fn of_cron_jobs(snapshot: &Snapshot) -> Vec<Draft<'_>> {
    let mut all = Vec::new();
    for record in snapshot.workloads().filter(|it| it.kind() == "CronJob") {
        for run in runs(snapshot, record).into_iter().filter(has_started) {
            let owner = Owner::below(record, "Job", run.number);
            let name = owner.name.clone();
            let render = move || job(snapshot, record, run, &owner);
            all.push(Draft::new(record.namespace(), name, render));
        }
    }
    all
}

fn job(snapshot: &Snapshot, record: &Record, run: &Run, owner: &Owner) -> Option<Value> {
    let (tasks, rollout) = (tasks(snapshot, record, run), snapshot.rollout(record));
    let versions = tasks.iter().map(|it| it.meta.version.0);
    let version =
        versions.chain([run.ended.unwrap_or(run.began).0, record.meta.version.0]).max()?;
    let mut object = owner.object(record, run.started_at, version);
    let given = &record.object.json["spec"]["jobTemplate"];
    for field in ["labels", "annotations"] {
        object["metadata"][field] = json!(given["metadata"][field].as_object());
    }
    let mut template =
        tasks.first().map_or(rollout.current(), |it| rollout.of_task(it)).template.clone();
    template["metadata"]["labels"][NAME_LABEL] = owner.name.as_str().into();
    let parallelism = match snapshot.service(record)?.service.spec.mode {
        ServiceMode::ReplicatedJob { max_concurrent, .. } if max_concurrent > 0 => max_concurrent,
        _ => run.completions,
    };
    object["spec"] = given["spec"].clone();
    object["spec"]["template"] = template;
    object["spec"]["selector"] = json!({"matchLabels": {NAME_LABEL: owner.name}});
    object["spec"]["completions"] = run.completions.into();
    object["spec"]["parallelism"] = parallelism.into();
    object["status"] = status(snapshot, record, run);
    Some(object)
}

/// The status of the Job that represents a run.
pub(super) fn status(snapshot: &Snapshot, record: &Record, run: &Run) -> Value {
    let tasks = tasks(snapshot, record, run);
    let is_complete = run.phase == RunPhase::Complete;
    let end = run.ended_at.map(|at| {
        let kind = if is_complete { "Complete" } else { "Failed" };
        let mut end = condition(kind, true, reason_code(run.phase.reason()), at);
        end["message"] = if is_complete { "" } else { failure(run) }.into();
        end
    });
    let is_suspended = record.kind() == "Job" && record.object.json["spec"]["suspend"] == true;
    let suspended = || condition("Suspended", true, "JobSuspended", record.meta.updated_at);
    let end = end.or_else(|| is_suspended.then(suspended));
    json!({
        "active": tasks.iter().filter(|it| it.is_active()).count(),
        "ready": tasks.iter().filter(|it| it.takes_work()).count(),
        "succeeded": run.succeeded.count(), "failed": run.failures, "startTime": run.started_at.to_string(),
        "completionTime": run.ended_at.filter(|_| is_complete).map(|at| at.to_string()),
        "conditions": end.into_iter().collect::<Value>(),
    })
}

/// The reason that Kubernetes gives for a failed Job; empty if it has none for this failure. `text` is the reason
/// that the leader has stored with the run.
fn reason_code(text: &str) -> &'static str {
    let codes = [("task ", "BackoffLimitExceeded"), ("its deadline ", "DeadlineExceeded")];
    codes.into_iter().find(|(start, _)| text.starts_with(*start)).map_or("", |(_, code)| code)
}

/// Why a run has ended without success.
pub(super) fn failure(run: &Run) -> &str {
    Some(run.phase.reason()).filter(|it| !it.is_empty()).unwrap_or(run.phase.word())
}

/// The status of a CronJob.
pub(super) fn of_schedule(snapshot: &Snapshot, record: &Record) -> Value {
    let runs: Vec<&Run> = runs(snapshot, record).into_iter().filter(has_started).collect();
    let reference = |run: &&Run| {
        let Owner { version, kind, name, uid } = Owner::below(record, "Job", run.number);
        json!({"apiVersion": version, "kind": kind, "namespace": record.namespace(), "name": name, "uid": uid})
    };
    let success =
        runs.iter().filter(|it| it.phase == RunPhase::Complete).filter_map(|it| it.ended_at).max();
    json!({
        "active": runs.iter().filter(|it| it.is_active()).map(reference).collect::<Value>(),
        "lastScheduleTime": runs.last().map(|it| it.due.unwrap_or(it.started_at).to_string()),
        "lastSuccessfulTime": success.map(|at| at.to_string()),
    })
}

#[cfg(test)]
mod tests {
    use super::reason_code;

    #[test]
    fn failed_job_has_the_reason_of_kubernetes() {
        assert_eq!(reason_code("task 1.1: exit code 1"), "BackoffLimitExceeded");
        assert_eq!(reason_code("its deadline has passed"), "DeadlineExceeded");
        assert_eq!(reason_code(""), "");
    }
}
