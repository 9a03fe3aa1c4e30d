//! Builds Kubernetes workloads for services that were not created from Kubernetes manifests. A workload is a
//! Deployment, DaemonSet, Job or CronJob.
//!
//! The objects only describe the services. They lack settings such as networks, so they cannot be applied.

use serde_json::{Value as Json, json};
use swarm_model::labels::Labelled as _;
use swarm_model::name::Name;
use swarm_model::restart::RestartCondition;
use swarm_model::schedule::Overlap;
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::task_template::TaskTemplate;
use swarm_model::update::{Order, UpdatePolicy};

use crate::drift;
use crate::fingerprint::Settings;
use crate::names::SERVICE_LABEL;

/// The workload that describes a service.
pub fn workload_of(service: &ServiceSpec) -> Json {
    let template = template_of(service, &service.task_template);
    let selector = json!({"matchLabels": {SERVICE_LABEL: service.name}});
    let strategy = strategy(&service.update);
    let (kind, mut spec) = match service.mode {
        ServiceMode::Replicated { replicas } => (
            "Deployment",
            json!({"replicas": replicas, "selector": selector, "strategy": strategy}),
        ),
        ServiceMode::Global {} => {
            ("DaemonSet", json!({"selector": selector, "updateStrategy": strategy}))
        }
        ServiceMode::ReplicatedJob { completions, max_concurrent } => {
            let parallelism = if max_concurrent == 0 { completions } else { max_concurrent };
            ("Job", json!({"completions": completions, "parallelism": parallelism}))
        }
        ServiceMode::GlobalJob {} => ("Job", json!({})),
    };
    spec["template"] = template;
    let mut object = json!({
        "apiVersion": if service.mode.is_job() { "batch/v1" } else { "apps/v1" }, "kind": kind, "spec": spec,
        "metadata": {"name": service.name, "namespace": service.namespace, "labels": service.all_labels()},
    });
    if let Some(schedule) = &service.schedule {
        let policy = match schedule.overlap {
            Overlap::Skip => "Forbid",
            Overlap::Allow => "Allow",
            Overlap::Replace => "Replace",
        };
        object["kind"] = "CronJob".into();
        object["spec"] = json!({
            "schedule": schedule.cron.to_string(), "timeZone": schedule.time_zone, "concurrencyPolicy": policy,
            "jobTemplate": {"spec": object["spec"]},
        });
    }
    object
}

fn strategy(policy: &UpdatePolicy) -> Json {
    let count = if policy.parallelism == 0 { json!("100%") } else { json!(policy.parallelism) };
    let limits = match policy.order {
        Some(Order::StopFirst) => json!({"maxSurge": 0, "maxUnavailable": count}),
        Some(Order::StartFirst) | None => json!({"maxSurge": count, "maxUnavailable": 0}),
    };
    json!({"type": "RollingUpdate", "rollingUpdate": limits})
}

/// The pod template that describes `task`, which is the current or an earlier template of the service.
pub fn template_of(service: &ServiceSpec, task: &TaskTemplate) -> Json {
    let container = |name: &Name, image: &str| json!({"name": name, "image": image});
    let companions = |runs_first| {
        let all = task.runtime.container().into_iter().flat_map(|it| &it.companions);
        all.filter(move |it| it.runs_first == runs_first).map(|it| container(&it.name, &it.image))
    };
    let named =
        task.pod().and_then(|it| it.name.as_ref()).filter(|_| service.owner.resource.is_some());
    let first = container(named.unwrap_or(&service.name), &task.runtime.image());
    let mut labels = json!(task.runtime.container().map(|it| &it.labels));
    labels[SERVICE_LABEL] = service.name.as_str().into();
    let restart = match task.restart_policy.condition {
        RestartCondition::None => "Never",
        RestartCondition::Any if !service.mode.is_job() => "Always",
        RestartCondition::Any | RestartCondition::OnFailure => "OnFailure",
    };
    let mut template = json!({
        "metadata": {"labels": labels},
        "spec": {
            "containers": std::iter::once(first).chain(companions(false)).collect::<Json>(),
            "initContainers": companions(true).collect::<Json>(),
            "restartPolicy": restart, "terminationGracePeriodSeconds": task.stop_grace_ms.div_ceil(1000),
        },
    });
    drift::write(&mut template, &Settings::default(), &Settings::of(task));
    template
}
