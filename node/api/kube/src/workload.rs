//! Translates Deployments, StatefulSets, DaemonSets, Pods and jobs into services.

use swarm_model::restart::{RestartCondition, RestartPolicy};
use swarm_model::schedule::{CatchUp, Overlap, ScheduleSpec};
use swarm_model::service::{Priority, ServiceMode, ServiceSpec};
use swarm_model::task_template::TaskTemplate;

use crate::cursor::Cursor;
use crate::fingerprint::Fingerprint;
use crate::names::Names as _;
use crate::native::{Native, labels};
use crate::object_index::{ObjectIndex, pod_labels, template};
use crate::pod::Pod;
use crate::selector::{has_all, selects};
use crate::{bare_pod, holds, record, scaling, strategy};

/// The configs that a workload needs, followed by its service.
pub(crate) fn service(world: &ObjectIndex<'_>, root: &Cursor<'_>) -> Vec<Native> {
    let (spec, pods) = (root.get("spec"), template(root).get("spec"));
    let kind = root.key().kind.as_str();
    let restart = pods.get("restartPolicy");
    let ends = matches!(restart.str(), "OnFailure" | "Never");
    let job = match kind {
        "CronJob" => Some(spec.get("jobTemplate.spec")),
        "Job" => Some(spec.clone()),
        _ => None,
    };
    match (&job, ends) {
        (Some(_), false) => restart.refuse("must be OnFailure or Never in a job"),
        (None, true) if kind != "Pod" => restart.refuse(format!("must be Always in a {kind}")),
        _ => {}
    }
    let mode = match (&job, kind) {
        (Some(job), _) => job_mode(job),
        (None, "DaemonSet") => ServiceMode::Global {},
        (None, "Pod") if ends => ServiceMode::ReplicatedJob { completions: 1, max_concurrent: 0 },
        (None, _) => ServiceMode::Replicated { replicas: replicas(world, root) },
    };
    let Some((mut task, mut natives)) = Pod::translate(world, root, mode) else {
        return Vec::new();
    };
    Fingerprint::new(&record::json(root, kind), &task).put_on(&mut task);
    if let Some(live) = world.live(root.key()) {
        crate::pod::identity::keep_token(&live.task_template, &mut task);
    }
    let is_replaced = kind == "Pod" && !bare_pod::keep_labels(world, root, &mut task);
    let mut service = ServiceSpec::new(root.key().native(world.view), mode, task);
    service.labels = labels(root);
    service.priority = priority(&pods.get("priorityClassName"));
    service.failover.identity = kind == "StatefulSet";
    service.failover.after_ms = crate::pod::tolerations::patience(&pods, mode.is_job());
    let deadline = pods.get("activeDeadlineSeconds");
    if mode.is_job() {
        let policy = &mut service.task_template.restart_policy;
        let is_once = job.is_none() && restart.str() == "Never";
        policy.condition =
            if is_once { RestartCondition::None } else { RestartCondition::OnFailure };
        service.job.deadline_ms = deadline.millis();
        if let Some(job) = &job {
            limits(job, &mut service);
            service.job.suspend = holds::is_suspended(root, job);
        }
        if kind != "CronJob" && !is_replaced {
            keep_task(world, root, &mut service.task_template);
        }
    } else {
        deadline.given().inspect(|it| it.refuse("not supported: only jobs have a deadline"));
        check_selector(root);
        service.update = strategy::policy(root, mode);
        if world.live(root.key()).is_none() && !root.is_recorded() {
            strategy::warn_about_first_rollout(root);
        }
        holds::of_rollout(root, &mut service.update);
        scaling::autoscale(world, root, &mut service);
        scaling::budget(world, root, &mut service);
    }
    if kind == "CronJob" {
        schedule(&spec, &mut service);
    }
    natives.push(Native::Service(Box::new(service)));
    natives
}

/// The number of replicas. If the object does not set a number, an existing service keeps its current number.
fn replicas(world: &ObjectIndex<'_>, root: &Cursor<'_>) -> u32 {
    let live = match world.live(root.key()).map(|service| service.mode) {
        Some(ServiceMode::Replicated { replicas }) => replicas,
        _ => 1,
    };
    root.get("spec.replicas").count().unwrap_or(live)
}

fn check_selector(root: &Cursor<'_>) {
    let (selector, labels) = (root.get("spec.selector"), pod_labels(root));
    let matches = match root.key().kind.as_str() {
        "ReplicationController" => has_all(&selector, &labels),
        _ => selector.node.is_none() || selects(&selector, &labels),
    };
    if !matches {
        selector.refuse("does not select the labels of spec.template");
    }
}

fn priority(class: &Cursor<'_>) -> Priority {
    match class.str() {
        "system-node-critical" => return Priority(100),
        "system-cluster-critical" => return Priority(90),
        "" => {}
        _ => class.warn("has no effect: only the two system priority classes are supported"),
    }
    Priority::default()
}

fn job_mode(job: &Cursor<'_>) -> ServiceMode {
    // A parallelism of 0 counts as 1 here. `holds::is_suspended` detects the 0, and the job is then suspended.
    let max_concurrent = job.get("parallelism").count().unwrap_or(1).max(1);
    let completions = job.get("completions").count().unwrap_or(max_concurrent);
    if completions == 0 {
        job.get("completions").refuse("must be at least 1");
    }
    ServiceMode::ReplicatedJob { completions: completions.max(1), max_concurrent }
}

fn limits(job: &Cursor<'_>, service: &mut ServiceSpec) {
    let attempts = job.get("backoffLimitPerIndex").count().or(job.get("backoffLimit").count());
    let policy = &mut service.task_template.restart_policy;
    match attempts.unwrap_or(6) {
        0 => policy.condition = RestartCondition::None,
        // The delay is the time that Kubernetes waits before the first retry.
        attempts => (policy.max_attempts, policy.delay_ms) = (Some(attempts), Some(10_000)),
    }
    let deadlines = [job.get("activeDeadlineSeconds").millis(), service.job.deadline_ms];
    service.job.deadline_ms = deadlines.into_iter().flatten().min();
}

/// Keeps the task template of a Job, or of a Pod that runs to completion, until its pod template changes. Any
/// other task template would run it again, even if only the values of a ConfigMap or Secret differ.
fn keep_task(world: &ObjectIndex<'_>, root: &Cursor<'_>, new: &mut TaskTemplate) {
    let Some(old) = world.live(root.key()).map(|it| &it.task_template) else { return };
    let (Some(before), Some(now)) = (Fingerprint::of(old), Fingerprint::of(new)) else { return };
    // A client sends back the changes of `swarm service update` as a part of the pod template.
    let is_shown = !before.matches(old) && now.matches(old);
    if before.hash != now.hash && !is_shown {
        return;
    }
    let limit = |it: RestartPolicy| (it.condition, it.max_attempts);
    if root.key().kind == "Job" && limit(old.restart_policy) != limit(new.restart_policy) {
        let at = root.get("spec.backoffLimitPerIndex").given();
        at.unwrap_or_else(|| root.get("spec.backoffLimit"))
            .warn("the Job keeps its old limit until its template changes");
    }
    new.clone_from(old);
}

fn schedule(spec: &Cursor<'_>, service: &mut ServiceSpec) {
    let kept = |field, default| spec.get(field).count().unwrap_or(default).min(50);
    service.job.keep_runs =
        (kept("successfulJobsHistoryLimit", 3) + kept("failedJobsHistoryLimit", 1)).max(1);
    let text = spec.get("schedule");
    if text.str().split_whitespace().count() > 5 {
        return text.refuse("must have five fields: minute, hour, day, month and weekday");
    }
    let cron = match text.str().replace('?', "*").parse() {
        Ok(cron) => cron,
        Err(error) => return text.refuse(format!("{error}")),
    };
    service.schedule = Some(ScheduleSpec {
        cron,
        time_zone: spec.get("timeZone").non_empty().unwrap_or("UTC").to_owned(),
        overlap: match spec.get("concurrencyPolicy").str() {
            "Forbid" => Overlap::Skip,
            "Replace" => Overlap::Replace,
            _ => Overlap::Allow,
        },
        catch_up: match spec.get("startingDeadlineSeconds").count() {
            Some(..=60) => CatchUp::None,
            Some(_) | None => CatchUp::Last,
        },
    });
}
