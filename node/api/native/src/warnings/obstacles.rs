//! Warnings about services whose tasks cannot run as declared in this cluster. Pure.

use std::sync::Arc;

use swarm_model::encoding::Format;
use swarm_model::node::Node;
use swarm_model::resources::DEVICE_PREFIX;
use swarm_model::service::{Service, ServiceMode, ServiceSpec};
use swarm_model::view::View;

/// Warnings about everything that keeps the tasks of a service from starting or from being replaced.
pub(super) fn warnings(view: &View, service: &Service) -> Vec<String> {
    let spec = &service.spec;
    let own = [obstacle(view, service), stalemate(spec)];
    let missing = spec.depends_on.iter().filter(|name| view.service_named(name).is_none());
    let missing = missing.map(|name| {
        format!(
            "the dependency {name} does not exist: the tasks wait until that service is created"
        )
    });
    let files = spec.missing_files();
    let files = files.iter().map(|(kind, path)| {
        format!("{path} will not exist: the service has no such {kind}, see --{kind}")
    });
    let old = out_of_date(view, spec);
    let rootless = swarm_control::rootless::warnings(view, spec);
    own.into_iter().flatten().chain(missing).chain(files).chain(old).chain(rootless).collect()
}

/// A warning if the service uses `{{.Configs}}` or `{{.Secrets}}`, and a node runs a version without these fields.
fn out_of_date(view: &View, spec: &ServiceSpec) -> Option<String> {
    let is_old = |node: &&Arc<Node>| node.description.predates(Format::Fifth);
    let node = view.nodes.values().find(is_old).filter(|_| !spec.file_paths().is_empty())?;
    let (hostname, version) = (&node.description.hostname, &node.description.version);
    Some(format!(
        "{hostname} runs version {version}, which leaves {{{{.Configs}}}} and {{{{.Secrets}}}} \
         empty: upgrade the node"
    ))
}

/// A warning if no node is suitable for a task of the service.
fn obstacle(view: &View, service: &Service) -> Option<String> {
    let constraints = &service.template.placement.constraints;
    let allowed = |node: &&Arc<Node>| constraints.iter().all(|constraint| constraint.allows(node));
    let reserved = &service.template.resources.reservations;
    let mut fitting = view.nodes.values().filter(allowed).peekable();
    if fitting.peek().is_none() {
        let rules: Vec<_> = constraints.iter().map(ToString::to_string).collect();
        return Some(format!("no node meets the constraints ({})", rules.join(", ")));
    }
    let offered = |kind: &String| {
        view.nodes.values().any(|node| node.description.resources.generic(kind) > 0)
    };
    if let Some(kind) = reserved.generic.keys().find(|kind| !offered(kind)) {
        let option = match kind.strip_prefix(DEVICE_PREFIX) {
            Some(class) => format!("--device {class}=PATH"),
            None => format!("--generic-resource {kind}=N"),
        };
        return Some(format!("no node offers {kind}: run `swarm start {option}` on a node"));
    }
    let mut fitting = fitting.filter(|node| node.description.resources.covers(reserved)).peekable();
    if fitting.peek().is_none() {
        let cpu = (reserved.cpu.0 > 0).then(|| format!("{} CPUs", reserved.cpu));
        let memory = (reserved.memory.0 > 0).then(|| format!("{} of memory", reserved.memory));
        let generic = reserved.generic.iter().map(|(kind, count)| format!("{count} of {kind}"));
        let amounts: Vec<String> = cpu.into_iter().chain(memory).chain(generic).collect();
        return Some(format!("no node is large enough for {}", amounts.join(", ")));
    }
    if !fitting.any(|node| node.takes_tasks()) {
        return Some("every suitable node is paused, drained or unreachable".to_owned());
    }
    None
}

/// A warning if the service's minimum of running tasks is so high that no task can ever be replaced.
fn stalemate(spec: &ServiceSpec) -> Option<String> {
    let (share, ServiceMode::Replicated { replicas }) = (spec.min_available?, spec.mode) else {
        return None;
    };
    let most = spec.autoscale.map_or(replicas, |bounds| bounds.max);
    let all = usize::try_from(most).unwrap_or(usize::MAX);
    (most > 0 && share.of(all) > all).then(|| {
        format!(
            "--min-available {share} is more than the maximum of {most} tasks, so no task can ever be \
             stopped before its replacement runs. Stop-first updates and drains that are past their deadline \
             will wait forever. Lower --min-available, or run more tasks"
        )
    })
}
