//! `/v1/ca`: the cluster's certificate authority (CA), and its replacement.

use swarm_model::ordering::OrderBy as _;
use swarm_model::view::View;
use swarm_net::ca::certificate_pem;

use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::state::in_time;
use crate::types::{CaNode, CaStatus};

pub(crate) fn status(view: &View) -> Result<CaStatus, ApiError> {
    let cluster = view.cluster.as_deref().ok_or_else(|| {
        ApiError::unavailable("this node has not caught up with its cluster yet: retry soon")
    })?;
    let number = cluster.authority.number;
    let outdated = view.nodes.values().filter(|node| node.certificate.ca != number);
    let mut outdated: Vec<_> = outdated
        .map(|node| CaNode {
            node_id: node.id,
            hostname: node.description.hostname.clone(),
            reachability: node.status.reachability,
        })
        .collect();
    outdated.order_by(|a, b| (&a.hostname, a.node_id).cmp(&(&b.hostname, b.node_id)));
    Ok(CaStatus {
        certificate: certificate_pem(&cluster.ca_certificate),
        number,
        is_being_replaced: cluster.authority.is_being_replaced(),
        outdated,
    })
}

/// Shows the CA's certificate, and the nodes that have certificates of an earlier CA.
#[cfg_attr(test, utoipa::path(get, path = "/v1/ca", tag = "cluster",
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the CA", body = CaStatus))))]
pub(crate) async fn inspect(api: &Call) -> Result<CaStatus, ApiError> {
    let read = api.read().await?;
    status(&read.view)
}

/// Begins to replace the CA. The old and the new CA are both valid until each reachable node has a new
/// certificate. All join tokens change.
#[cfg_attr(test, utoipa::path(post, path = "/v1/ca/rotate", tag = "cluster",
    responses((status = 200, description = "begun", body = CaStatus))))]
pub(crate) async fn rotate(api: &Call) -> Result<CaStatus, ApiError> {
    let write = api.write()?;
    let replacing = api.backend.replace_ca(write.caller.clone(), write.request);
    let begun = in_time(write.deadline, replacing).await.map_err(|error| api.refused(error))?;
    let view = api.view_at(begun.revision).await;
    status(&view)
}
