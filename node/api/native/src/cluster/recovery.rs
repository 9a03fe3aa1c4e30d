//! `/v1/recovery` and `/v1/backup`: recovers a cluster that has lost its majority, and returns the data for
//! restoring a cluster.

use std::collections::BTreeSet;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;

use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::request::{Json, Params};
use crate::state::Api;
#[cfg(test)]
use crate::types::RecoveryReport;
use crate::types::{BackupAnswer, RecoverRequest};

/// Shows the state of this node, and what would be lost in a recovery.
#[cfg_attr(test, utoipa::path(get, path = "/v1/recovery", tag = "cluster",
    responses((status = 200, description = "the state of this node", body = RecoveryReport))))]
pub(crate) async fn report(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    params.allow(&[])?;
    no_quorum(&api).await?;
    let report = api.backend.recovery().await.map_err(|error| api.refused(error))?;
    Ok(answer::json(StatusCode::OK, &report))
}

/// Makes this node the only voter, without the lost members. The response is sent when the decision is stored. The
/// node then restarts; `/v1/info` shows when the node has become the leader. Each recovery increases the cluster's
/// epoch, which `/v1/info` shows too.
#[cfg_attr(test, utoipa::path(post, path = "/v1/recovery", tag = "cluster", request_body = RecoverRequest,
    responses((status = 202, description = "the decision is stored"))))]
pub(crate) async fn recover(
    State(api): State<Api>,
    params: Params,
    Json(request): Json<RecoverRequest>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    no_quorum(&api).await?;
    let lost: BTreeSet<_> = request.lost.into_iter().collect();
    api.backend.recover(lost).await.map_err(|error| api.refused(error))?;
    Ok(answer::json(StatusCode::ACCEPTED, &serde_json::json!({})))
}

/// Returns everything that is needed to recreate the cluster, including its secret keys. With `?stale=true`, the
/// request also works without a quorum. The backup may then lack the latest changes.
#[cfg_attr(test, utoipa::path(post, path = "/v1/backup", tag = "cluster",
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the archive", body = BackupAnswer))))]
pub(crate) async fn backup(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    let stale = params.allow(&["stale"])?.switch("stale")? == Some(true);
    let behind = api.barrier().await.is_err();
    if behind && !stale {
        return Err(ApiError::no_quorum(format!(
            "no quorum: {}; use --stale to back up this node's own copy of the state",
            api.standing()
        )));
    }
    let archive = api.backend.backup(behind).await.map_err(|error| api.refused(error))?;
    Ok(answer::json(StatusCode::OK, &BackupAnswer { archive: archive.into() }))
}

/// Refuses a recovery while the cluster has a quorum, because a recovery discards the data of the other members.
async fn no_quorum(api: &Api) -> Result<(), ApiError> {
    if api.barrier().await.is_err() {
        return Ok(());
    }
    let message = "the cluster has a quorum, so there is nothing to recover: to \
                   remove a lost node, use `swarm node rm`";
    Err(ApiError::conflict(message))
}
