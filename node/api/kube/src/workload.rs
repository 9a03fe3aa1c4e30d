//! Translates Deployments, StatefulSets, DaemonSets, Pods and jobs into services.

use swarm_model::service::{ServiceMode, ServiceSpec};

use crate::cursor::Cursor;
use crate::fingerprint::Fingerprint;
use crate::native::{Native, labels};
use crate::object_index::{ObjectIndex, is_upgraded, pod_labels, template};
use crate::pod::Pod;
use crate::selector::{has_all, selects};
use crate::{bare_pod, holds, job, pod_metadata, record, scaling, strategy};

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
        (Some(job), _) => job::mode(job),
        (None, "DaemonSet") => ServiceMode::Global {},
        (None, "Pod") if ends => ServiceMode::ReplicatedJob { completions: 1, max_concurrent: 0 },
        (None, "Pod") => ServiceMode::Replicated { replicas: 1 },
        (None, _) => ServiceMode::Replicated { replicas: replicas(world, root) },
    };
    let Some((mut task, mut natives)) = Pod::translate(world, root, mode) else {
        return Vec::new();
    };
    Fingerprint::new(&record::json(root, kind), &task).put_on(&mut task);
    if let Some(live) = world.live(root.key()) {
        crate::pod::identity::keep_token(&live.task_template, &mut task);
    }
    task.is_gated = !pods.get("readinessGates").is_empty() && is_upgraded(world.view);
    let is_replaced = kind == "Pod" && !bare_pod::keep_labels(world, root, &mut task);
    let mut service = ServiceSpec::new(world.service_name(root.key()), mode, task);
    service.labels = labels(root);
    service.priority = crate::pod::priority(world, &pods);
    service.failover.identity = kind == "StatefulSet";
    service.failover.after_ms = crate::pod::tolerations::patience(&pods, mode.is_job());
    crate::data_rules::declare(world, root, &pods, &mut service.failover);
    if mode.is_job() {
        job::configure(world, root, job.as_ref(), &mut service);
        if kind != "CronJob" && !is_replaced {
            job::keep_task(world, root, &mut service.task_template);
        }
    } else {
        let deadline = pods.get("activeDeadlineSeconds").given();
        deadline.inspect(|it| it.refuse("needs the restartPolicy OnFailure or Never"));
        check_selector(root);
        service.update = strategy::policy(root, mode);
        holds::of_rollout(root, &mut service.update);
        service.rollout = strategy::rollout(world, root);
        scaling::autoscale(world, root, &mut service);
        scaling::budget(world, root, &mut service);
    }
    crate::kept::settle(world, root, &mut service.task_template, &mut natives);
    service.slot_volumes = crate::slot_volumes::of(world, root, &service.task_template);
    if let Some(rules) = &mut service.rollout {
        // The pods of an older template have always started together, and may depend on that.
        rules.is_ordered &= service.task_template.pod().is_some();
    }
    if kind == "Pod" {
        bare_pod::configure(world, root, &mut service);
    } else if is_upgraded(world.view) {
        service.task_metadata = pod_metadata::of_workload(root, &service.task_template);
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
