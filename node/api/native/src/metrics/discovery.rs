//! `/v1/discovery/prometheus`: the targets for Prometheus' HTTP service discovery.
//!
//! Tasks are a list of their own, because Prometheus sends a job's token to each of the job's targets.

use std::net::SocketAddr;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use swarm_control::node_names::NodeNames;
use swarm_control::task_name;
use swarm_gate::Pass;
use swarm_model::address::Holder;
use swarm_model::encoding::Format;
use swarm_model::ingress::INGRESS_ID;
use swarm_model::node::Role;
use swarm_model::port::Protocol;
use swarm_model::task::Task;
use swarm_model::view::View;

use super::workload::Workload;
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::request::Params;
use crate::state::Api;
use crate::types::TargetGroup;

/// All nodes and one target for the cluster, or the tasks with `prometheus.io/scrape`.
#[cfg_attr(test, utoipa::path(get, path = "/v1/discovery/prometheus", tag = "metrics",
    params(("tasks" = Option<bool>, Query, description = "list the tasks instead of the nodes")),
    responses((status = 200, description = "the targets", body = [TargetGroup]))))]
pub(crate) async fn targets(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    let (pass, view) = (&api.backend, api.backend.view());
    let all = match params.allow(&["tasks"])?.switch("tasks")? {
        Some(true) => of_tasks(pass, &view),
        Some(false) | None => of_nodes(pass, &view),
    };
    Ok(answer::json(StatusCode::OK, &all))
}

fn group(view: &View, address: &str, labels: &[(&str, &str)]) -> TargetGroup {
    let cluster = view.cluster.as_ref().map(|it| ("cluster".to_owned(), it.id.short()));
    let labels = labels.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    TargetGroup { targets: vec![address.to_owned()], labels: labels.chain(cluster).collect() }
}

/// Only managers have a port. One of them serves the workers' series and those of the cluster. All managers choose
/// the same one, and Prometheus merges equal targets.
fn of_nodes(pass: &Pass, view: &View) -> Vec<TargetGroup> {
    let (heard, names) = (pass.heard(), NodeNames::of(view));
    let nodes = || view.nodes.values().filter(|it| !it.description.predates(Format::Tenth));
    let managers = nodes().filter(|it| it.spec.role == Role::Manager);
    let Some(relay) =
        managers.min_by_key(|it| (it.id != pass.node_id() && !heard.contains(&it.id), it.id))
    else {
        return Vec::new();
    };
    let via = names.get(relay.id).to_string();
    // Each side of a partition lists such a target, and the minority's series would contradict the majority's.
    let labels = [
        ("instance", "cluster"),
        ("via", &via),
        ("__metrics_path__", "/metrics/cluster"),
        ("__param_current", "true"),
    ];
    let mut all = vec![group(view, &relay.status.addr, &labels)];
    for node in nodes().filter(|it| !it.is_metered()) {
        let server = if node.spec.role == Role::Manager { node } else { relay };
        let [name, via] = [node, server].map(|it| names.get(it.id).to_string());
        all.push(group(
            view,
            &server.status.addr,
            &[("instance", &name), ("via", &via), ("__param_node", &node.id.to_string())],
        ));
    }
    all
}

fn of_tasks(pass: &Pass, view: &View) -> Vec<TargetGroup> {
    let (names, mut all) = (NodeNames::of(view), Vec::new());
    let workloads = view.services.values().map(|it| Workload::of(pass, it));
    for workload in workloads.filter(|it| it.hint("scrape") == Some("true")) {
        let spec = &workload.service.spec;
        let is_path =
            |it: &&str| it.starts_with('/') && it.len() <= 512 && !it.contains(char::is_control);
        for task in
            view.tasks_of(workload.service.id).filter(|it| it.is_active() && it.status.runs())
        {
            let Some((address, node)) = address(view, task, workload.hint("port")).zip(task.node)
            else {
                continue;
            };
            let labels = [
                ("namespace", spec.namespace.as_str()),
                ("service", spec.name.as_str()),
                ("instance", &task_name(view, task)),
                ("pod", &workload.pod_name(task)),
                ("node", &names.get(node).to_string()),
                ("__metrics_path__", workload.hint("path").filter(is_path).unwrap_or("/metrics")),
                (
                    "__scheme__",
                    workload.hint("scheme").filter(|it| *it == "https").unwrap_or("http"),
                ),
            ];
            all.push(group(view, &address.to_string(), &labels));
        }
    }
    all
}

/// Where `port` of this one task is reached. A task that is cut off from its node's network cannot direct
/// Prometheus to other ports of the node.
fn address(view: &View, task: &Task, port: Option<&str>) -> Option<SocketAddr> {
    let ports = || task.ports().iter().filter(|it| it.protocol == Protocol::Tcp);
    let port: u16 = port.map_or_else(|| Some(ports().next()?.target), |it| it.parse().ok())?;
    let node = view.nodes.get(&task.node?)?.status.addr.parse::<SocketAddr>().ok()?.ip();
    if let Some(own) = ports().find(|it| it.target == port && !it.is_ingress()) {
        return Some((node, own.published).into());
    }
    let (runtime, namespace) =
        (&task.template.runtime, &view.services.get(&task.service)?.spec.namespace);
    let networks = &runtime.program().networks;
    if networks.is_empty() && !runtime.has_own_network() && !view.is_tenant(namespace) {
        return Some((node, port).into());
    }
    let own = view.addresses_of(Holder::Task(task.id), networks.iter().map(|it| it.network));
    own.min_by_key(|(network, _)| *network == INGRESS_ID).map(|(_, address)| (address, port).into())
}
