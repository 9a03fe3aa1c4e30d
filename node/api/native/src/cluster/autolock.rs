//! `/v1/autolock`, `/v1/unlock-key` and `/v1/unlock` of a running node. The module `locked` serves a locked one.

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use swarm_access::Need::Right;
use swarm_access::resources::{CLUSTER, GET, LIST, NODES, UPDATE};
use swarm_federation::link::Membership;
use swarm_gate::autolock::request::{AutolockRequest, ChangeError};
use swarm_gate::autolock::status::AutolockStatus;

use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::consistency::Read;
use crate::serving::request::{Json, Params, Write};
use crate::serving::route::{Route, get, post};
use crate::state::Api;
use crate::types::ErrorBody;

/// An unlock key, as in Docker's API.
#[derive(Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "PascalCase")]
#[expect(missing_debug_implementations, reason = "holds the unlock key")]
pub struct UnlockBody {
    /// `SWMKEY-1-…`; empty in a response if there is no such key.
    pub unlock_key: String,
}

pub(crate) fn routes() -> Vec<Route> {
    vec![
        get("/v1/autolock", Right(GET, CLUSTER), inspect_autolock),
        post("/v1/autolock/update", Right(UPDATE, CLUSTER), update_autolock),
        get("/v1/unlock-key", Right(UPDATE, CLUSTER), unlock_key),
        post("/v1/unlock", Right(UPDATE, CLUSTER), unlock),
    ]
}

/// Shows the setting of autolock, and each node's state to a caller that may list nodes.
#[utoipa::path(get, path = "/v1/autolock", tag = "cluster",
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the state", body = AutolockStatus),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(crate) async fn inspect_autolock(
    State(api): State<Api>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    let mut status = api.backend.autolock();
    if !api.backend.rights().allows(&swarm_access::Action::new(LIST, NODES, None)) {
        status.nodes.clear();
    }
    Ok(read.answer(&status))
}

/// Turns autolock on or off, or replaces its methods or its key. The nodes convert their files afterwards.
#[utoipa::path(post, path = "/v1/autolock/update", tag = "cluster", request_body = AutolockRequest,
    responses((status = 200, description = "begun", body = AutolockStatus),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(crate) async fn update_autolock(
    State(api): State<Api>,
    params: Params,
    mut write: Write,
    Json(request): Json<AutolockRequest>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let refused = |error| match error {
        ChangeError::Invalid(reason) => ApiError::invalid(reason),
        ChangeError::Conflict(reason) => ApiError::conflict(reason),
        ChangeError::Propose(error) => api.refused(error),
    };
    let op = api.backend.plan_autolock(&request).await.map_err(refused)?;
    let has_link = Membership::of(&api.federation.host().view()).is_some_and(|it| !it.by_files);
    if request.wanted(None).map_err(refused)?.is_some_and(|it| it.hub)
        && (!has_link || api.federation.hub().settings().is_some())
    {
        return Err(ApiError::conflict(
            "only a site with a link to another cluster can be unlocked by a hub: see `swarm hub join`",
        ));
    }
    if !request.dry_run {
        // The trial of the TPMs may have taken seconds.
        write.deadline = api.write_deadline();
        let applied = api.propose(&write, op).await?;
        api.view_at(applied.revision).await;
    }
    Ok(answer::json(StatusCode::OK, &api.backend.autolock()))
}

/// Shows the unlock key, or the earlier one with the given id. Only for administrators, on managers.
#[utoipa::path(get, path = "/v1/unlock-key", tag = "cluster",
    params(("id" = Option<String>, Query), ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the key", body = UnlockBody),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(crate) async fn unlock_key(
    State(api): State<Api>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["id", "stale"])?;
    let key = api.backend.unlock_key(params.text("id")).await.map_err(|it| api.refused(it))?;
    Ok(read.answer(&UnlockBody { unlock_key: key.unwrap_or_default() }))
}

/// Unlocks a locked node, on its socket. A locked node answers other requests with 503 and the code `locked`.
#[utoipa::path(post, path = "/v1/unlock", tag = "cluster", request_body = UnlockBody,
    responses((status = 200, description = "unlocked"),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(crate) async fn unlock(params: Params) -> Result<Response, ApiError> {
    params.allow(&[])?;
    Err(ApiError::conflict("this node is not locked"))
}
