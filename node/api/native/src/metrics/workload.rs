//! The names that a service and its tasks have in series: those that kubectl shows.

use std::collections::BTreeMap;

use serde::Deserialize;
use swarm_gate::Pass;
use swarm_metrics::Labels;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::task::Task;
use swarm_model::template::{Context, expand, stored};
use swarm_model::view::View;

/// A Kubernetes object or a template within it, as far as metrics read it.
#[derive(Default, Deserialize)]
struct Object {
    metadata: Option<Metadata>,
    spec: Option<Spec>,
}

#[derive(Deserialize)]
struct Metadata {
    name: Option<String>,
    annotations: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
struct Spec {
    #[serde(alias = "jobTemplate")]
    template: Option<Box<Object>>,
    containers: Option<Vec<Metadata>>,
}

/// A service with its names.
pub(super) struct Workload<'a> {
    pub(super) service: &'a Service,
    pub(super) kind: &'a str,
    pub(super) name: &'a str,
    /// The name of the first container. The containers of a task are measured together.
    pub(super) container: String,
    annotations: BTreeMap<String, String>,
}

impl<'a> Workload<'a> {
    pub(super) fn of(pass: &Pass, service: &'a Service) -> Self {
        let spec = &service.spec;
        let native = match spec.mode {
            _ if service.template.standalone().is_some() => "Pod",
            _ if spec.schedule.is_some() => "CronJob",
            ServiceMode::Replicated { .. } => "Deployment",
            ServiceMode::Global {} => "DaemonSet",
            ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob {} => "Job",
        };
        let owner = spec.owner.resource.as_deref();
        let (kind, name) =
            owner.map_or((native, spec.name.as_str()), |it| (it.kind.as_str(), it.name.as_str()));
        let body = owner.and_then(|_| pass.workload_for_labels(service.id));
        let mut pod: Object =
            body.and_then(|it| serde_json::from_str(&it).ok()).unwrap_or_default();
        while let Some(inner) = pod.spec.as_mut().and_then(|it| it.template.take()) {
            pod = *inner;
        }
        let container = pod.spec.and_then(|it| it.containers?.into_iter().next()?.name);
        let annotations = pod.metadata.and_then(|it| it.annotations).unwrap_or_default();
        Self {
            service,
            kind,
            name,
            container: container.unwrap_or_else(|| name.to_owned()),
            annotations,
        }
    }

    pub(super) fn pod_name(&self, task: &Task) -> String {
        let template = stored(&swarm_kube::pod_name(self.kind, self.name));
        expand(&template, &Context::of(task.service, "", task.id, task.slot)).unwrap_or_default()
    }

    pub(super) fn namespace(&self) -> Labels {
        Labels::default().with("namespace", &self.service.spec.namespace)
    }

    /// An annotation of the pod, or a label of the container or service, like `prometheus.io/port`.
    pub(super) fn hint(&self, name: &str) -> Option<&str> {
        let (key, container) =
            (format!("prometheus.io/{name}"), self.service.template.runtime.container());
        let found = self.annotations.get(&key).or_else(|| container?.labels.get(&key));
        found.or_else(|| self.service.spec.labels.get(&key)).map(String::as_str)
    }

    /// The limits of a task in thousandths of a core and in bytes, with the defaults of its namespace.
    pub(super) fn limits(&self, view: &View, task: &Task) -> [Option<u64>; 2] {
        let (own, record) =
            (&task.template.resources, view.namespaces.get(&self.service.spec.namespace));
        let limits = record.map_or(own.limits, |it| own.limits_or(it.limits()));
        [limits.cpu.map(|it| it.0), limits.memory.map(|it| it.0)]
    }
}

/// The image of a task. It is never empty, because boards filter on it, and never a command line.
pub(super) fn image(task: &Task) -> &str {
    task.template.runtime.container().map_or("process", |it| &it.image)
}
