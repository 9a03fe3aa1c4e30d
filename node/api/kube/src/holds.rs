//! Paused rollouts, partitions and suspended jobs, as the labels of a service that the orchestrator reads.

use std::collections::BTreeMap;

use crate::cursor::Cursor;

/// Updates leave out the slots up to this number, or `all`.
const HOLD: &str = "swarm.update.hold";
/// An update does not fail while its new task has no node.
const WAIT_FOR_NODES: &str = "swarm.update.wait-for-nodes";
/// A schedule starts no runs, and a job without a schedule has no tasks.
const SUSPEND: &str = "swarm.job.suspend";

/// Whether the object is a paused Deployment.
pub(crate) fn is_paused(root: &Cursor<'_>) -> bool {
    root.key().kind == "Deployment" && root.get("spec.paused").is_true()
}

/// Adds the labels for a workload that is not a job.
pub(crate) fn of_rollout(root: &Cursor<'_>, labels: &mut BTreeMap<String, String>) {
    labels.insert(WAIT_FOR_NODES.to_owned(), String::new());
    if is_paused(root) {
        labels.insert(HOLD.to_owned(), "all".to_owned());
    }
    for strategy in ["spec.strategy", "spec.updateStrategy"] {
        let partition = root.get(strategy).get("rollingUpdate.partition");
        match partition.count().filter(|it| *it > 0) {
            // Pod N is in slot N + 1, so the pods below the partition are in the slots up to it.
            Some(count) if root.key().kind == "StatefulSet" => {
                labels.insert(HOLD.to_owned(), count.to_string());
            }
            Some(_) => partition.refuse("only a StatefulSet has a partition"),
            None => {}
        }
    }
}

/// Adds the label for a suspended Job or CronJob. `job` is the spec of its runs.
pub(crate) fn of_job(root: &Cursor<'_>, job: &Cursor<'_>, labels: &mut BTreeMap<String, String>) {
    let (suspend, parallelism) = (job.get("suspend"), job.get("parallelism"));
    let cause = match (suspend.is_true(), parallelism.count()) {
        (true, _) => Some(suspend),
        (false, Some(0)) => Some(parallelism),
        (false, _) => None,
    };
    let has_deadline = ["activeDeadlineSeconds", "template.spec.activeDeadlineSeconds"]
        .iter()
        .any(|path| !job.get(path).is_empty());
    match &cause {
        Some(at) if root.key().kind == "CronJob" => {
            at.refuse("not supported: set spec.suspend of the CronJob");
        }
        Some(at) if has_deadline => {
            at.refuse("not supported: activeDeadlineSeconds would also count the suspended time");
        }
        Some(_) | None => {}
    }
    if cause.is_some() || root.get("spec.suspend").is_true() {
        labels.insert(SUSPEND.to_owned(), String::new());
    }
}
