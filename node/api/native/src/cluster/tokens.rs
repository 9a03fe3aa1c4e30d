//! `/v1/tokens`: the join tokens for new nodes.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use swarm_gate::backend::ProposeError;
use swarm_model::command::Op;
use swarm_model::node::{Reachability, Role};
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::call::Call;
use crate::serving::request::{Json, Params, Write};
use crate::state::{Api, in_time};
use crate::types::{TokenAnswer, TokenRequest};

pub(crate) fn role(word: &str) -> Result<Role, ApiError> {
    word.parse().map_err(|error| ApiError::invalid(format!("role: {error}")))
}

fn token_answer(api: &Api, view: &View, role: Role, token: String) -> TokenAnswer {
    let managers = view.nodes.values().filter(|node| {
        node.spec.role == Role::Manager && node.status.reachability != Reachability::Down
    });
    let name = |id| api.backend.advertised_host().filter(|_| id == api.backend.node_id());
    let addresses =
        managers.map(|it| name(it.id).unwrap_or_else(|| it.status.addr.clone())).collect();
    TokenAnswer { token, role, addresses }
}

/// How many times the permanent token of `role` was replaced.
fn rotation(view: &View, role: Role) -> u64 {
    view.cluster.as_ref().map_or(0, |cluster| cluster.tokens.of(role))
}

/// Shows the permanent token of a role.
#[cfg_attr(test, utoipa::path(get, path = "/v1/tokens/{role}", tag = "tokens",
    params(("role" = Role, Path), ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the token", body = TokenAnswer))))]
pub(crate) async fn standing(api: &Call, role: Role) -> Result<TokenAnswer, ApiError> {
    let read = api.read().await?;

    let token = api.backend.join_token(role).await.map_err(|error| api.refused(error))?;
    Ok(token_answer(api, &read.view, role, token))
}

/// Replaces the permanent token of a role and shows the new token. The old token becomes invalid.
#[cfg_attr(test, utoipa::path(post, path = "/v1/tokens/{role}/rotate", tag = "tokens",
    params(("role" = Role, Path)),
    responses((status = 200, description = "the new token", body = TokenAnswer))))]
pub(crate) async fn rotate(api: &Call, role: Role) -> Result<TokenAnswer, ApiError> {
    let write = api.write()?;

    let replaced = in_time(write.deadline, replace(api, &write, role)).await;
    let (view, token) = replaced.map_err(|error| api.refused(error))?;
    Ok(token_answer(api, &view, role, token))
}

/// Replaces the permanent token of `role`. Returns the new token, and a view that includes the replacement.
async fn replace(
    api: &Api,
    write: &Write,
    role: Role,
) -> Result<(Arc<View>, String), ProposeError> {
    // Check the permission first: a caller that may not see the new token must not invalidate the old token.
    api.backend.join_token(role).await?;
    let draw = |rotation| api.backend.draw_token(&write.caller, role, rotation);
    draw(rotation(&api.backend.view(), role) + 1).await?;
    let applied = api.try_propose(write, write.request, Op::RotateToken { role }).await?;
    let view = api.view_at(applied.revision).await;
    // A concurrent rotation may have incremented the rotation number again without creating the matching token.
    draw(rotation(&view, role)).await?;
    let token = api.backend.join_token(role).await?;
    Ok((view, token))
}

/// Creates a token with a limited lifetime or number of uses.
#[cfg_attr(test, utoipa::path(post, path = "/v1/tokens", tag = "tokens", request_body = TokenRequest,
    responses((status = 201, description = "the token", body = TokenAnswer))))]
pub(crate) async fn create(
    State(api): State<Api>,
    params: Params,
    write: Write,
    Json(limits): Json<TokenRequest>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    if limits.ttl_ms == Some(0) || limits.uses == Some(0) {
        return Err(ApiError::invalid("TtlMs and Uses must be at least 1"));
    }
    let role = limits.role;
    let token = api.backend.limited_token(write.caller, write.request, limits).await;
    let token = token.map_err(|error| api.refused(error))?;
    let answer = token_answer(&api, &api.backend.view(), role, token);
    Ok(answer::json(StatusCode::CREATED, &answer))
}
