//! The routes that change the cgroups of a running standalone container. These routes change nothing in the
//! cluster's state.

use super::target::Target;
use crate::errors::ApiError;
use crate::serving::call::Call;

async fn set_paused(target: Target, is_paused: bool) -> Result<bool, ApiError> {
    target.found.check_standalone(if is_paused { "pause" } else { "unpause" })?;
    let is_changed = target.local()?.set_paused(target.running()?, is_paused).await;
    is_changed.map_err(ApiError::conflict)
}

/// Freezes all processes of a standalone container, until it is unpaused or stopped.
#[cfg_attr(test, utoipa::path(post, path = "/v1/containers/{ref}/pause", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id")),
    responses((status = 200, description = "false if it was already paused", body = bool))))]
pub(crate) async fn pause(api: &Call, reference: &str) -> Result<bool, ApiError> {
    let target = Target::find(api, reference).await?;
    set_paused(target, true).await
}

/// Lets the processes of a paused container continue.
#[cfg_attr(test, utoipa::path(post, path = "/v1/containers/{ref}/unpause", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id")),
    responses((status = 200, description = "false if it was not paused", body = bool))))]
pub(crate) async fn unpause(api: &Call, reference: &str) -> Result<bool, ApiError> {
    let target = Target::find(api, reference).await?;
    set_paused(target, false).await
}

/// Applies the limits in the spec of a standalone container to its running program.
#[cfg_attr(test, utoipa::path(post, path = "/v1/containers/{ref}/limit", tag = "containers",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id")),
    responses((status = 200, description = "false if it was not running", body = bool))))]
pub(crate) async fn limit(api: &Call, reference: &str) -> Result<bool, ApiError> {
    let target = Target::find(api, reference).await?;
    target.found.check_standalone("change the limits of")?;
    let Ok(task) = target.running() else { return Ok(false) };
    let template = &target.found.service.template;
    let is_applied = target.local()?.limit(task, template).await.map_err(ApiError::conflict)?;
    Ok(is_applied)
}
