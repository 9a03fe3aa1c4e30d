//! A container or a service of Docker, and what it needs.

use std::collections::BTreeSet;

use serde_json::Value;

use super::inventory::{Container, Inventory, Object, items, network_targets, service_ports, text};
use super::journal::{Before, HOLD, Progress, Revival};

#[derive(Debug, Clone, Copy)]
pub(super) enum Source<'a> {
    Container(&'a Container),
    Service(&'a Object),
}

#[derive(Debug)]
pub(super) struct Workload<'a> {
    pub(super) source: Source<'a>,
    pub(super) name: &'a str,
    /// Its Compose project or stack; empty if it has none.
    pub(super) group: &'a str,
    pub(super) before: Before,
    /// Docker's id of its image, if this machine has it.
    pub(super) image: Option<&'a str>,
    pub(super) volumes: BTreeSet<&'a str>,
    pub(super) networks: Vec<&'a Value>,
    /// The paths of the host that it may write to.
    pub(super) folders: Vec<&'a str>,
    /// Like `80/tcp`.
    pub(super) ports: Vec<String>,
}

impl<'a> Workload<'a> {
    /// All but jobs, which would run a second time.
    pub(super) fn all(docker: &'a Inventory) -> Vec<Self> {
        let containers = docker.containers.iter().filter(|it| it.service().is_none());
        let services = docker.services.iter().filter_map(|it| Self::of_service(docker, it));
        containers.map(|it| Self::of_container(docker, it)).chain(services).collect()
    }

    fn of_container(docker: &'a Inventory, container: &'a Container) -> Self {
        let host = &container.host_config;
        let revival = Revival::of(&host["RestartPolicy"]);
        let networks = container.network_settings.networks.keys();
        let folders = container.mounts.iter().filter(|it| it.name.is_empty() && it.is_writable);
        let mut ports = Vec::new();
        for (port, bindings) in host["PortBindings"].as_object().into_iter().flatten() {
            let protocol = port.rsplit('/').next().unwrap_or_default();
            ports.extend(items(bindings).map(|it| format!("{}/{protocol}", text(&it["HostPort"]))));
        }
        Self {
            source: Source::Container(container),
            name: container.name(),
            group: text(&container.config["Labels"]["com.docker.compose.project"]),
            before: Before::Container { runs: container.state.running, revival },
            image: Some(&container.image),
            volumes: container.volumes().collect(),
            networks: networks.filter_map(|name| docker.network(name)).collect(),
            folders: folders.map(|it| it.source.as_str()).collect(),
            ports,
        }
    }

    fn of_service(docker: &'a Inventory, service: &'a Object) -> Option<Self> {
        let (spec, mode) = (&service.spec, &service.spec["Mode"]);
        let mut constraints = items(&spec["TaskTemplate"]["Placement"]["Constraints"]);
        let before = match mode["Replicated"]["Replicas"].as_u64() {
            Some(replicas) => Before::Replicated { replicas },
            None if mode["Global"].is_object() => {
                Before::Global { runs: constraints.all(|it| it != HOLD) }
            }
            None => return None,
        };
        let sources = |kind: &'static str, only_written: bool| {
            let mounts = items(service.setting("Mounts")).filter(move |it| it["Type"] == kind);
            let mounts = mounts.filter(move |it| !only_written || it["ReadOnly"] != true);
            mounts.filter_map(|it| it["Source"].as_str())
        };
        Some(Self {
            source: Source::Service(service),
            name: service.name(),
            group: text(&spec["Labels"]["com.docker.stack.namespace"]),
            before,
            image: docker.service_images.get(&service.id).map(String::as_str),
            volumes: sources("volume", false).collect(),
            networks: network_targets(spec).filter_map(|id| docker.network(id)).collect(),
            folders: sources("bind", true).collect(),
            ports: service_ports(service).collect(),
        })
    }

    pub(super) fn kind(&self) -> &'static str {
        match self.source {
            Source::Container(_) => "container",
            Source::Service(_) => "service",
        }
    }

    /// Like `service shop_db`.
    pub(super) fn title(&self) -> String {
        format!("{} {}", self.kind(), self.name)
    }

    /// Whether `container` is this container, or that of one of this service's tasks.
    pub(super) fn owns(&self, container: &Container) -> bool {
        match self.source {
            Source::Container(own) => own.id == container.id,
            Source::Service(service) => container.service() == Some(&service.id),
        }
    }

    /// Looks past the changes that an interrupted adoption has made in Docker.
    pub(super) fn recall(&mut self, progress: Progress) {
        match (&mut self.before, progress.before) {
            (
                Before::Container { runs, revival },
                Before::Container { runs: ran, revival: recorded },
            ) => (*runs, *revival) = (*runs || ran, revival.or(recorded)),
            (now, recorded) if !now.runs() => *now = recorded,
            (_runs_again, _) => {}
        }
    }
}
