//! `/v1/services/{ref}/explain`: the scheduler's result for one more task, node by node.

use axum::extract::{Path, State};
use axum::response::Response;
use swarm_control::{Platforms, explain_with};
use swarm_model::outcome::Kind;

use crate::budget;
use crate::errors::ApiError;
use crate::serving::consistency::Read;
use crate::serving::request::Params;
use crate::serving::resolve;
use crate::state::Api;
#[cfg(test)]
use swarm_model::explanation::Explanation;

/// Explains where tasks of a service can run. Shows each node's score, or the filter that rejects the node.
#[cfg_attr(test, utoipa::path(get, path = "/v1/services/{ref}/explain", tag = "services",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("stale" = Option<bool>, Query)),
    responses((status = 200, body = Explanation, description = "the explanation"))))]
pub(crate) async fn explain(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    let service = read.found(resolve::service(&read.view, &reference))?;
    let platforms = match api.backend.images(&service.spec.namespace).ok() {
        Some(images) => images.platforms_of(&read.view, service).await,
        None => Platforms::default(),
    };
    // This examines all nodes, so it does not run on a thread that serves other requests.
    let (view, service, now) = (read.view.clone(), service.id, api.backend.now());
    let explain = move || explain_with(&view, service, now, &platforms);
    let explanation = budget::blocking(&api.backend, explain).await;
    let missing = || ApiError::not_found(Kind::Service, &reference);
    Ok(read.answer(&explanation.ok_or_else(missing)?))
}
