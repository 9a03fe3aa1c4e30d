//! `/v1/nodes/{ref}/upgrade`: replaces the program of a node.

use swarm_control::node_names::NodeNames;
use swarm_gate::remote::request::{Reach, UpgradeAsk};
use swarm_model::node::Role;

use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::serving::resolve;
use crate::tasks::session::{self, Session, Slot};

/// Sends a new program to a node, or asks for the progress of the upgrade.
///
/// Needs `Connection: Upgrade` and `Upgrade: swarm-chunks`; docs/reference/api.md describes the data that
/// follows the response. The last chunk contains the state as JSON.
#[cfg_attr(test, utoipa::path(post, path = "/v1/nodes/{ref}/upgrade", tag = "nodes", request_body = UpgradeAsk,
    params(("ref" = String, Path, description = "id, host name, or unique prefix of the id"),
        ("stale" = Option<bool>, Query)),
    responses((status = 101, description = "the connection is upgraded, and carries chunks"))))]
pub(crate) async fn upgrade(
    api: &Call,
    reference: &str,
    ask: UpgradeAsk,
) -> Result<Session, ApiError> {
    let read = api.read_unmarked().await?;
    let this = api.backend.node_id();
    let own = read.view.nodes.get(&this);
    if own.is_none_or(|node| node.spec.role != Role::Manager) {
        return Err(ApiError::forbidden(
            "this node is a worker, and only managers can upgrade nodes: run the command on a manager",
        ));
    }
    let slot = Slot::reserve(api)?;
    let node = read.found(resolve::node(&read.view, reference, this))?;
    let place = NodeNames::of(&read.view).get(node.id);
    let stream = session::to_node(api, &place, Reach::Upgrade(ask)).await?;
    Ok(slot.session(api, stream, place))
}
