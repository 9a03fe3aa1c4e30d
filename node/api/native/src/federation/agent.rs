//! `/v1/hub`: a site's own status, and its hold.

use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use swarm_access::Need::Right;
use swarm_access::resources::{GET, HUBS, UPDATE};
use swarm_federation::site;

use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::request::Params;
use crate::serving::route::{Route, get, post};
use crate::state::Api;
#[cfg(test)]
use swarm_federation::site::HubStatus;

const HOLD_SECONDS_MAX: usize = 365 * 24 * 3600;

pub(super) fn routes() -> Vec<Route> {
    vec![
        get("/v1/hub", Right(GET, HUBS), hub_status),
        post("/v1/hub/adopt", Right(UPDATE, HUBS), adopt),
        post("/v1/hub/hold", Right(UPDATE, HUBS), hold),
    ]
}

/// Shows the link to the hub, and the fleets on this site. It does not contact the hub.
#[cfg_attr(test, utoipa::path(get, path = "/v1/hub", tag = "sites",
    responses((status = 200, body = HubStatus, description = "the status"))))]
pub(crate) async fn hub_status(
    State(api): State<Api>,
    params: Params,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    Ok(answer::json(StatusCode::OK, &Box::pin(site::status(&api.federation)).await?))
}

/// Stops releases and the correction of drift on this site for a while.
#[cfg_attr(test, utoipa::path(post, path = "/v1/hub/hold", tag = "sites",
    params(("seconds" = u64, Query, description = "the length of the hold; 0 ends it")),
    responses((status = 200, body = HubStatus, description = "the status"))))]
pub(crate) async fn hold(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    let seconds = params.allow(&["seconds"])?.count("seconds", 0..=HOLD_SECONDS_MAX)?;
    let seconds = seconds.ok_or_else(|| ApiError::invalid("the parameter seconds is missing"))?;
    Box::pin(site::hold(&api.federation, Duration::from_secs(seconds as u64))).await?;
    Ok(answer::json(StatusCode::OK, &Box::pin(site::status(&api.federation)).await?))
}

/// Lets a fleet take over the site's stack or set with the same name.
#[cfg_attr(test, utoipa::path(post, path = "/v1/hub/adopt", tag = "sites",
    params(("fleet" = String, Query, description = "NAME, or NAMESPACE/NAME with the hub's namespace")),
    responses((status = 200, body = HubStatus, description = "the status"))))]
pub(crate) async fn adopt(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    let name = params.allow(&["fleet"])?.text("fleet").unwrap_or_default();
    let id = if name.contains('/') { name.to_owned() } else { format!("default/{name}") };
    Box::pin(site::adopt(&api.federation, &id)).await?;
    Ok(answer::json(StatusCode::OK, &Box::pin(site::status(&api.federation)).await?))
}
