//! Removes a network whose only users are the stopped containers of `docker compose run`.
//!
//! `docker compose down` leaves these containers behind, and expects that they do not block the removal of the
//! project's networks. Other stopped containers do block it, because they would later start without their network.

use swarm_model::id::ObjectId;
use swarm_native::types::ContainerEntry;

use super::one_off_name::ONE_OFF;
use super::update;
use crate::call::Call;
use crate::error::Error;
use crate::node::Node;
use crate::reply::Reply;
use crate::{networks, retry};

/// Whether `entry` is a stopped container of `docker compose run`.
pub(super) fn is_leftover(entry: &ContainerEntry) -> bool {
    let container = entry.task_template.runtime.container().filter(|it| it.standalone.is_some());
    let label = container.and_then(|it| it.labels.get(ONE_OFF));
    label.is_some_and(|value| value == "True") && !entry.state.is_active()
}

/// Disconnects all users of `network` if each of them is a leftover on this node. Returns whether it did.
async fn disconnect_leftovers(node: &Node, network: ObjectId) -> Result<bool, Error> {
    let services = node.ask().services(None).await?;
    let here = node.ask().containers().await?;
    let mut leftovers = Vec::new();
    for service in services.iter().map(|it| &it.service) {
        let joined = &service.template.runtime.program().networks;
        if service.removing || joined.iter().all(|it| it.network != network) {
            continue;
        }
        match here.iter().find(|it| it.service == service.id && is_leftover(it)) {
            Some(entry) => leftovers.push(entry.id.clone()),
            None => return Ok(false),
        }
    }
    for container in &leftovers {
        // Compose removes its networks in parallel, so several requests may change the same container.
        retry::on_conflict(|| update::disconnect_stopped(node, container, network)).await?;
    }
    Ok(!leftovers.is_empty())
}

/// Removes a network.
pub(crate) async fn remove_network(call: &Call, network: &str) -> Result<Reply, Error> {
    let refusal = match Box::pin(networks::remove(call, network)).await {
        Err(error) if error.code == "in_use" => error,
        other => return other,
    };
    let (id, _name) = networks::find(&call.node, network).await?;
    if !disconnect_leftovers(&call.node, id).await? {
        return Err(refusal);
    }
    Box::pin(networks::remove(call, network)).await
}
