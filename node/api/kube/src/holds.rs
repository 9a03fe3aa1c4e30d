//! Translates paused rollouts, the `partition` of StatefulSets, and suspended jobs into settings of a service.

use swarm_model::update::{Hold, UpdatePolicy};

use crate::cursor::Cursor;

/// Whether the object is a paused Deployment.
pub(crate) fn is_paused(root: &Cursor<'_>) -> bool {
    root.key().kind == "Deployment" && root.get("spec.paused").is_true()
}

/// Sets the conditions that hold back a workload's updates: no suitable node, a pause, or a partition.
pub(crate) fn of_rollout(root: &Cursor<'_>, policy: &mut UpdatePolicy) {
    policy.wait_for_nodes = true;
    if is_paused(root) || crate::strategy::is_manual(root) {
        policy.hold = Some(Hold::All);
    }
    for strategy in ["spec.strategy", "spec.updateStrategy"] {
        let partition = root.get(strategy).get("rollingUpdate.partition");
        match partition.count().filter(|it| *it > 0) {
            // Pod N is in slot N + 1, so the pods below the partition are in slots 1 to `count`.
            Some(count) if root.key().kind == "StatefulSet" => {
                policy.hold = Some(Hold::UpTo(
                    count.saturating_add(root.get("spec.ordinals.start").count().unwrap_or(0)),
                ));
            }
            Some(_) => partition.refuse("only a StatefulSet has a partition"),
            None => {}
        }
    }
}

/// Whether a Job or CronJob is suspended. `root` is the whole object. `job` is the spec of the Job, or the job
/// spec in the CronJob's template.
pub(crate) fn is_suspended(root: &Cursor<'_>, job: &Cursor<'_>) -> bool {
    let (suspend, parallelism) = (job.get("suspend"), job.get("parallelism"));
    let cause = match (suspend.is_true(), parallelism.count()) {
        (true, _) => Some(suspend),
        (false, Some(0)) => Some(parallelism),
        (false, _) => None,
    };
    if let Some(at) = cause.as_ref().filter(|_| root.key().kind == "CronJob") {
        at.refuse("not supported: set spec.suspend of the CronJob");
    }
    cause.is_some() || root.get("spec.suspend").is_true()
}
