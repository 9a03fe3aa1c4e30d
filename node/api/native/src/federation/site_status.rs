//! `GET /v1/sites`: the sites of a hub, with their last status.

use axum::extract::{Path, State};
use axum::response::Response;
use swarm_access::Action;
use swarm_access::Need::Right;
use swarm_access::resources::{FLEETS, GET, LIST, SITES};
use swarm_federation::hub;
use swarm_fleet::Selector;

use crate::errors::ApiError;
use crate::serving::consistency::Read;
use crate::serving::request::Params;
use crate::serving::route::{Route, get};
use crate::state::Api;
#[cfg(test)]
use crate::types::SiteEntry;

pub(super) fn routes() -> Vec<Route> {
    vec![
        get("/v1/sites", Right(LIST, SITES), list),
        get("/v1/sites/{ref}", Right(GET, SITES), inspect),
    ]
}

/// Lists the sites. The list is empty if this cluster is not a hub.
#[cfg_attr(test, utoipa::path(get, path = "/v1/sites", tag = "sites",
    params(("stale" = Option<bool>, Query), ("sites" = Option<String>, Query, description = "a selector")),
    responses((status = 200, description = "the current state", body = Vec<SiteEntry>))))]
pub(crate) async fn list(
    State(api): State<Api>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    let mut all = hub::sites(&api.federation);
    if !all.is_empty() {
        api.federation.manager()?;
    }
    if let Some(selector) = params.allow(&["sites", "stale"])?.text("sites") {
        let selector: Selector = selector.parse()?;
        all.retain(|it| {
            selector.matches(it.name.as_str(), &it.labels)
                && it.facts.as_ref().is_none_or(|facts| selector.admits(&facts.architectures))
        });
    }
    Ok(read.answer(&all))
}

/// Shows a site, with the fleets that the caller may read.
#[cfg_attr(test, utoipa::path(get, path = "/v1/sites/{ref}", tag = "sites",
    params(("ref" = String, Path), ("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the current state", body = SiteEntry))))]
pub(crate) async fn inspect(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    api.federation.manager()?;
    let name = name.parse().map_err(|why| ApiError::invalid(format!("site: {why}")))?;
    let mut site = hub::site(&api.federation, &name)?;
    let rights = api.backend.rights();
    site.fleets.retain(|it| rights.allows(&Action::new(GET, FLEETS, Some(&it.fleet.namespace))));
    Ok(read.answer(&site))
}
