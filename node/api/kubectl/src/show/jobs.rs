//! Shows the status of Kubernetes Jobs and CronJobs. Each run of a CronJob is shown as a Job.

use serde_json::{Value, json};
use swarm_model::job::{Run, RunPhase};
use swarm_model::ranges::Ranges;
use swarm_model::run_rules::{
    FAILED_SLOTS, FATAL_FAILURE, TOO_MANY_FAILED_SLOTS, TOO_MANY_FAILURES,
};
use swarm_model::service::ServiceMode;
use swarm_model::task::Task;

use super::cluster::{condition, explained, omit_empty};
use super::draft::Draft;
use super::owner::Owner;
use crate::snapshot::{Record, Snapshot};

/// Adds the labels by which the Job `job` finds its pods.
pub(super) fn add_labels(labels: &mut Value, job: &Owner) {
    for prefix in ["", "batch.kubernetes.io/"] {
        labels[format!("{prefix}job-name")] = job.name.as_str().into();
        labels[format!("{prefix}controller-uid")] = job.uid.as_str().into();
    }
}

/// Gives a Job the selector that Kubernetes generates, unless it has its own.
pub(super) fn add_selector(object: &mut Value, job: &Owner) {
    if object["spec"]["selector"].is_null() {
        object["spec"]["selector"] = json!({"matchLabels": {"job-name": job.name}});
    }
}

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
        for run in
            runs(snapshot, record).into_iter().filter(has_started).filter(|it| !it.is_dismissed)
        {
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
    add_labels(&mut template["metadata"]["labels"], owner);
    omit_empty(&mut object["metadata"], &[]);
    let parallelism = match snapshot.service(record)?.service.spec.mode {
        ServiceMode::ReplicatedJob { max_concurrent, .. } if max_concurrent > 0 => max_concurrent,
        _ => run.completions,
    };
    object["spec"] = given["spec"].clone();
    object["spec"]["template"] = template;
    add_selector(&mut object, owner);
    object["spec"]["completions"] = run.completions.into();
    object["spec"]["parallelism"] = parallelism.into();
    object["status"] = status(snapshot, record, run);
    crate::defaults::add(&mut object);
    Some(object)
}

/// The status of the Job for `run`.
pub(super) fn status(snapshot: &Snapshot, record: &Record, run: &Run) -> Value {
    let (tasks, object) = (tasks(snapshot, record, run), &record.object.json);
    let spec = object.pointer("/spec/jobTemplate/spec").unwrap_or(&object["spec"]);
    let count = |is_meant: &dyn Fn(&Task) -> bool| tasks.iter().filter(|it| is_meant(it)).count();
    let (is_complete, (reason, message)) = (run.phase == RunPhase::Complete, reason_of(run));
    let is_early = is_complete && spec["successPolicy"].is_object();
    let (reason, message) = if is_early {
        ("SuccessPolicy", "Matched a rule of the success policy")
    } else {
        (reason, message)
    };
    let mut conditions = Vec::new();
    if let Some(at) = run.ended_at {
        // The second condition follows when the last pod has stopped.
        let kinds = if is_complete {
            ["SuccessCriteriaMet", "Complete"]
        } else {
            ["FailureTarget", "Failed"]
        };
        let is_over = count(&|it| it.holds_node() && snapshot.down_node(it).is_none()) == 0;
        let kinds = kinds.into_iter().take(1 + usize::from(is_over));
        conditions.extend(kinds.map(|kind| explained(condition(kind, true, reason, at), message)));
    } else if spec["suspend"] == true {
        conditions.push(explained(
            condition("Suspended", true, "JobSuspended", record.meta.updated_at),
            "Job suspended",
        ));
    }
    conditions.iter_mut().for_each(|it| it["lastProbeTime"] = it["lastTransitionTime"].clone());
    let has_begun = spec["suspend"] != true || !tasks.is_empty();
    let mut status = json!({
        "active": count(&Task::is_active), "ready": count(&Task::takes_work),
        "terminating": count(&|it| it.holds_node() && !it.is_active()),
        "succeeded": run.succeeded.count(), "failed": run.failures, "uncountedTerminatedPods": {},
        "startTime": has_begun.then(|| run.started_at.to_string()), "conditions": conditions,
        "completionTime": run.ended_at.filter(|_| is_complete).map(|at| at.to_string()),
    });
    if spec["completionMode"] == "Indexed" {
        status["completedIndexes"] = indexes(&run.succeeded).into();
    }
    omit_empty(&mut status, &["ready", "terminating", "uncountedTerminatedPods"]);
    if spec["backoffLimitPerIndex"].is_number() {
        status["failedIndexes"] = indexes(&run.failed).into();
    }
    status
}

/// The indexes of `slots`, like `0,1,3-5`.
fn indexes(slots: &Ranges) -> String {
    let range = |(first, last): &(u32, u32)| match (first.saturating_sub(1), last.saturating_sub(1))
    {
        (first, last) if first == last => first.to_string(),
        (first, last) if first + 1 == last => format!("{first},{last}"),
        (first, last) => format!("{first}-{last}"),
    };
    slots.pairs().iter().map(range).collect::<Vec<_>>().join(",")
}

/// The reason and the message of the conditions of an ended run.
pub(super) fn reason_of(run: &Run) -> (&'static str, &str) {
    const CODES: [(&str, &str); 6] = [
        ("task ", "BackoffLimitExceeded"),
        (TOO_MANY_FAILURES, "BackoffLimitExceeded"),
        ("its deadline ", "DeadlineExceeded"),
        (FATAL_FAILURE, "PodFailurePolicy"),
        (TOO_MANY_FAILED_SLOTS, "MaxFailedIndexesExceeded"),
        (FAILED_SLOTS, "FailedIndexes"),
    ];
    if run.phase == RunPhase::Complete {
        return ("CompletionsReached", "Reached expected number of succeeded pods");
    }
    let text = failure(run);
    (CODES.iter().find(|it| text.starts_with(it.0)).map_or("", |it| it.1), text)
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
    let mut status = json!({
        "active": runs.iter().filter(|it| it.is_active()).map(reference).collect::<Value>(),
        "lastScheduleTime": runs.last().map(|it| it.due.unwrap_or(it.started_at).to_string()),
        "lastSuccessfulTime": success.map(|at| at.to_string()),
    });
    omit_empty(&mut status, &[]);
    status
}
