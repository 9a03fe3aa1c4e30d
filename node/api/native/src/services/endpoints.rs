//! `/v1/services/{ref}/endpoints`: the addresses of a service's ready tasks.

use std::net::SocketAddr;

use axum::extract::Path;
use axum::response::Response;
use swarm_control::task_name;
use swarm_model::id::ServiceId;
use swarm_model::node::Reachability;
use swarm_model::ordering::OrderBy as _;
use swarm_model::task::Task;
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::serving::consistency::Read;
use crate::serving::request::Params;
use crate::serving::resolve;
use crate::types::EndpointEntry;

/// Lists the published ports of a service's ready tasks.
#[cfg_attr(test, utoipa::path(get, path = "/v1/services/{ref}/endpoints", tag = "services",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the endpoints, sorted by slot and then in the template's port order",
            body = [EndpointEntry]))))]
pub(crate) async fn list(
    Path(reference): Path<String>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    let service = read.found(resolve::service(&read.view, &reference))?;
    Ok(read.answer(&of_service(&read.view, service.id)))
}

fn of_service(view: &View, service: ServiceId) -> Vec<EndpointEntry> {
    let mut ready: Vec<_> = view.tasks_of(service).filter(|task| task.takes_work()).collect();
    ready.order_by_key(|task| (task.slot, task.id));
    ready.into_iter().flat_map(|task| of_task(view, task)).collect()
}

/// The endpoints of one task; none if its node is down or the node's address is unknown.
fn of_task(view: &View, task: &Task) -> Vec<EndpointEntry> {
    let node = task.node.and_then(|node| view.nodes.get(&node));
    let node = node.filter(|node| node.status.reachability != Reachability::Down);
    let Some((node, ip)) = node.and_then(|node| {
        let addr: SocketAddr = node.status.addr.parse().ok()?;
        Some((node, addr.ip()))
    }) else {
        return Vec::new();
    };
    let ports = task.ports().iter().filter(|port| !port.is_free()).map(|port| EndpointEntry {
        name: task_name(view, task),
        task_id: task.id,
        node_hostname: node.description.hostname.clone(),
        node_id: node.id,
        address: SocketAddr::new(ip, port.published).to_string(),
        ip: ip.to_string(),
        port: port.published,
        protocol: port.protocol,
        target_port: port.target,
    });
    ports.collect()
}
