//! The routes that change the cgroups of a running standalone container. These routes change nothing in the
//! cluster's state.

use axum::response::Response;
use http::StatusCode;

use super::target::Target;
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::request::Params;
use crate::types::ErrorBody;

async fn set_paused(params: Params, target: Target, is_paused: bool) -> Result<Response, ApiError> {
    params.allow(&[])?;
    target.found.check_standalone(if is_paused { "pause" } else { "unpause" })?;
    let is_changed = target.local()?.set_paused(target.running()?, is_paused).await;
    Ok(answer::json(StatusCode::OK, &is_changed.map_err(ApiError::conflict)?))
}

/// Freezes all processes of a standalone container, until it is unpaused or stopped.
#[utoipa::path(post, path = "/v1/containers/{ref}/pause", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id")),
    responses((status = 200, description = "false if it was already paused", body = bool),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(crate) async fn pause(params: Params, target: Target) -> Result<Response, ApiError> {
    set_paused(params, target, true).await
}

/// Lets the processes of a paused container continue.
#[utoipa::path(post, path = "/v1/containers/{ref}/unpause", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id")),
    responses((status = 200, description = "false if it was not paused", body = bool),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(crate) async fn unpause(params: Params, target: Target) -> Result<Response, ApiError> {
    set_paused(params, target, false).await
}

/// Applies the limits in the spec of a standalone container to its running program.
#[utoipa::path(post, path = "/v1/containers/{ref}/limit", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id")),
    responses((status = 200, description = "false if it was not running", body = bool),
        (status = "default", description = "failed", body = ErrorBody)))]
pub(crate) async fn limit(params: Params, target: Target) -> Result<Response, ApiError> {
    params.allow(&[])?;
    target.found.check_standalone("change the limits of")?;
    let Ok(task) = target.running() else { return Ok(answer::json(StatusCode::OK, &false)) };
    let template = &target.found.service.template;
    let is_applied = target.local()?.limit(task, template).await.map_err(ApiError::conflict)?;
    Ok(answer::json(StatusCode::OK, &is_applied))
}
