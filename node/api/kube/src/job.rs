//! Translates the settings of Jobs and CronJobs.

use swarm_model::job::KEEP_RUNS_MAX;
use swarm_model::ranges::Ranges;
use swarm_model::restart::RestartCondition;
use swarm_model::run_rules::{Consequence, FailureRule, RunRules, SuccessRule};
use swarm_model::schedule::{CatchUp, Overlap, ScheduleSpec};
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::slot::REPLICAS_MAX;
use swarm_model::task_template::TaskTemplate;

use crate::cursor::Cursor;
use crate::fingerprint::Fingerprint;
use crate::holds;
use crate::object_index::{NEEDS_UPGRADE, ObjectIndex, is_upgraded, template};

/// The most rules of a policy, as in Kubernetes.
const RULES_MAX: usize = 20;

/// The mode for the `JobSpec` at `job`.
pub(crate) fn mode(job: &Cursor<'_>) -> ServiceMode {
    // A parallelism of 0 counts as 1 here. `holds::is_suspended` detects the 0, and the job is then suspended.
    let max_concurrent = job.get("parallelism").count().unwrap_or(1).max(1);
    let completions = job.get("completions").count().unwrap_or(max_concurrent);
    if completions == 0 {
        job.get("completions").refuse("must be at least 1");
    }
    ServiceMode::ReplicatedJob { completions: completions.max(1), max_concurrent }
}

/// Sets the limits and the schedule. `job` is the `JobSpec`; a Pod that runs to completion has none.
pub(crate) fn configure(
    world: &ObjectIndex<'_>,
    root: &Cursor<'_>,
    job: Option<&Cursor<'_>>,
    service: &mut ServiceSpec,
) {
    let pods = template(root).get("spec");
    let (policy, deadline) =
        (&mut service.task_template.restart_policy, pods.get("activeDeadlineSeconds").millis());
    let is_once = pods.get("restartPolicy").str() == "Never";
    policy.condition = if is_once { RestartCondition::None } else { RestartCondition::OnFailure };
    let Some(job) = job else {
        service.job.deadline_ms = deadline;
        return;
    };
    let rules = RunRules { task_deadline_ms: deadline, ..rules(job) };
    let attempts = rules.max_slot_failures.or(rules.max_failures);
    service.job.deadline_ms = job.get("activeDeadlineSeconds").millis();
    service.job.suspend = holds::is_suspended(root, job);
    if is_upgraded(world.view) {
        policy.max_attempts = attempts.filter(|_| !is_once);
        service.run_rules = Some(Box::new(rules));
    } else {
        // Older leaders know only the restart policy.
        let newer = ["podFailurePolicy", "successPolicy", "maxFailedIndexes"];
        newer.iter().filter_map(|it| job.get(it).given()).for_each(|it| it.refuse(NEEDS_UPGRADE));
        policy.condition = RestartCondition::None;
        if attempts > Some(0) {
            (policy.condition, policy.max_attempts, policy.delay_ms) =
                (RestartCondition::OnFailure, attempts, Some(10_000));
        }
        service.job.deadline_ms = service.job.deadline_ms.into_iter().chain(deadline).min();
    }
    if root.key().kind == "CronJob" {
        schedule(&root.get("spec"), service);
    }
}

fn rules(job: &Cursor<'_>) -> RunRules {
    let (per_index, completions) =
        (job.get("backoffLimitPerIndex").count(), job.get("completions").count());
    let is_indexed = job.get("completionMode").str() == "Indexed";
    let is_once = job.get("template.spec.restartPolicy").str() == "Never";
    for (field, is_met, need) in [
        ("backoffLimitPerIndex", is_indexed, "the completionMode Indexed"),
        ("successPolicy", is_indexed, "the completionMode Indexed"),
        ("maxFailedIndexes", per_index.is_some(), "backoffLimitPerIndex"),
        ("podFailurePolicy", is_once, "the restartPolicy Never"),
        ("parallelism", !is_indexed || completions.is_some(), "completions in an Indexed Job"),
        (
            "managedBy",
            job.get("managedBy").str() == "kubernetes.io/job-controller",
            "to be kubernetes.io/job-controller",
        ),
    ] {
        job.get(field).given().filter(|_| !is_met).inspect(|it| it.refuse(format!("needs {need}")));
    }
    let [on_failure, on_success] = ["podFailurePolicy.rules", "successPolicy.rules"].map(|path| {
        let mut all = job.get(path).items();
        all.get(RULES_MAX)
            .inspect(|it| it.refuse(format!("a policy has at most {RULES_MAX} rules")));
        all.truncate(RULES_MAX);
        all
    });
    RunRules {
        max_failures: job.get("backoffLimit").count().or(per_index.is_none().then_some(6)),
        max_slot_failures: per_index,
        max_failed_slots: job.get("maxFailedIndexes").count(),
        on_failure: on_failure.iter().filter_map(|it| failure_rule(job, it)).collect(),
        on_success: on_success
            .iter()
            .map(|it| success_rule(it, completions.unwrap_or(1)))
            .collect(),
        shares_queue: completions.is_none(),
        ..RunRules::default()
    }
}

fn failure_rule(job: &Cursor<'_>, at: &Cursor<'_>) -> Option<FailureRule> {
    let consequence = match at.get("action").str() {
        "FailJob" => Consequence::FailRun,
        "FailIndex" => Consequence::FailSlot,
        "Ignore" => Consequence::Ignore,
        _ => Consequence::Count,
    };
    if consequence == Consequence::FailSlot && job.get("backoffLimitPerIndex").node.is_none() {
        at.get("action").refuse("needs backoffLimitPerIndex");
    }
    let (codes, conditions) = (at.get("onExitCodes"), at.get("onPodConditions").items());
    if codes.is_empty() == conditions.is_empty() {
        at.refuse("needs either onExitCodes or onPodConditions");
    }
    let (known, others): (Vec<_>, Vec<_>) = conditions.iter().partition(|it| {
        it.get("type").str() == "DisruptionTarget" && matches!(it.get("status").str(), "" | "True")
    });
    others.iter().for_each(|it| it.warn("has no effect: only DisruptionTarget is matched"));
    let container = codes.get("containerName").non_empty();
    let mut all = ["containers", "initContainers"]
        .into_iter()
        .flat_map(|it| job.get("template.spec").get(it).items());
    if container.is_some() && !all.any(|it| it.get("name").non_empty() == container) {
        codes.get("containerName").refuse("is not a container of the template");
    }
    (!known.is_empty() || !codes.is_empty()).then(|| FailureRule {
        consequence,
        on_disruption: !known.is_empty(),
        container: container.map(str::to_owned),
        codes: codes.get("values").texts().iter().filter_map(|it| it.parse().ok()).collect(),
        is_negated: codes.get("operator").str() == "NotIn",
    })
}

fn success_rule(at: &Cursor<'_>, completions: u32) -> SuccessRule {
    let text = at.get("succeededIndexes");
    let slots = text.non_empty().and_then(|it| slots(it, completions.min(REPLICAS_MAX)));
    let most = slots.as_ref().map(Ranges::count);
    let count = at.get("succeededCount").count().or(most).unwrap_or(0);
    if text.non_empty().is_some() && slots.is_none() {
        text.refuse("must be ascending indexes below completions, like 0,2-4");
    } else if !(1..=most.unwrap_or(completions)).contains(&count) {
        at.get("succeededCount").refuse("must be from 1 to the number of indexes");
    }
    SuccessRule { slots, count }
}

/// The slots of indexes like `0,2-4`.
fn slots(text: &str, completions: u32) -> Option<Ranges> {
    let (mut all, mut least) = (Ranges::default(), 0);
    for part in text.split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let (first, last): (u32, u32) = (first.parse().ok()?, last.parse().ok()?);
        if first < least || last < first || last >= completions {
            return None;
        }
        least = last + 1;
        for slot in first + 1..=least {
            all.insert(slot);
        }
    }
    Some(all)
}

/// Keeps the task template of a Job or Pod whose pod template is unchanged, because a new one starts a new run.
pub(crate) fn keep_task(world: &ObjectIndex<'_>, root: &Cursor<'_>, new: &mut TaskTemplate) {
    let Some(old) = world.live(root.key()).map(|it| &it.task_template) else { return };
    let (Some(before), Some(now)) = (Fingerprint::of(old), Fingerprint::of(new)) else { return };
    // A client sends back the changes of `swarm service update` as a part of the pod template.
    if before.hash == now.hash || !before.matches(old) && now.matches(old) {
        new.clone_from(old);
    }
}

fn schedule(spec: &Cursor<'_>, service: &mut ServiceSpec) {
    let kept = |field, default| spec.get(field).count().unwrap_or(default).min(KEEP_RUNS_MAX / 2);
    let (complete, failed) =
        (kept("successfulJobsHistoryLimit", 3), kept("failedJobsHistoryLimit", 1));
    let deadline = spec.get("startingDeadlineSeconds").millis();
    service.job.keep_runs = (complete + failed).max(1);
    if let Some(rules) = &mut service.run_rules {
        (rules.keep_complete, rules.keep_failed, rules.start_within_ms) =
            (Some(complete), Some(failed), deadline);
        // The newest run stays on record even if it is not kept.
        service.job.keep_runs = (complete + failed + 1).min(KEEP_RUNS_MAX);
    }
    let text = spec.get("schedule");
    if text.str().split_whitespace().count() > 5 {
        return text.refuse("must have five fields: minute, hour, day, month and weekday");
    }
    let cron = match native_cron(text.str()).parse() {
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
        catch_up: if deadline.is_some_and(|it| it <= 60_000) {
            CatchUp::None
        } else {
            CatchUp::Last
        },
    });
}

/// A schedule of Kubernetes in the native syntax. There, `5/15` runs to the end of its field, and `*/2` restricts
/// the days like any other list.
fn native_cron(text: &str) -> String {
    const BOUNDS: [(u8, u8); 5] = [(0, 59), (0, 23), (1, 31), (1, 12), (0, 6)];
    let field = |(at, (word, (least, most))): (usize, (&str, (u8, u8)))| {
        let parts = word.split(',').map(|part| match part.split_once('/') {
            Some(("*", step)) if step != "1" && matches!(at, 2 | 4) => {
                format!("{least}-{most}/{step}")
            }
            Some((first, step)) if !first.contains(['*', '-']) => format!("{first}-{most}/{step}"),
            _ => part.to_owned(),
        });
        parts.collect::<Vec<_>>().join(",")
    };
    text.replace('?', "*")
        .split_whitespace()
        .zip(BOUNDS)
        .enumerate()
        .map(field)
        .collect::<Vec<_>>()
        .join(" ")
}
