//! `/v1/cluster` and `/v1/leave`: the cluster's settings, and leaving the cluster.

pub(crate) mod autolock;
pub(crate) mod ca;
pub(crate) mod info;
pub(crate) mod migration;
pub(crate) mod nodes;
pub(crate) mod port_info;
pub(crate) mod recovery;
pub(crate) mod tokens;
pub(crate) mod upgrade;

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use swarm_data::guard::Departure;
use swarm_model::access::OidcSpec;
use swarm_model::cluster::{Cluster, ClusterSpec};
use swarm_model::command::Op;
use swarm_model::meta::Version;
use swarm_model::outcome::{Kind, Rejection};
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::serving::request::{Json, JsonWithFields, Params, Write};
use crate::serving::{answer, write_response};
use crate::state::Api;
use crate::types::{LeaveRequest, Written};

#[cfg(test)]
use crate::serving::guards::{IfRevision, IfVersion};

fn cluster(view: &View) -> Result<&Cluster, ApiError> {
    view.cluster.as_deref().ok_or_else(|| {
        ApiError::unavailable("this node has not caught up with its cluster yet: retry soon")
    })
}

/// Shows the cluster.
#[cfg_attr(test, utoipa::path(get, path = "/v1/cluster", tag = "cluster",
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the cluster", body = Cluster))))]
pub(super) async fn inspect(api: &Call) -> Result<Cluster, ApiError> {
    let read = api.read().await?;
    let mut cluster = cluster(&read.view)?.clone();
    cluster.port_authority.iter_mut().for_each(|it| it.sealed_key = Default::default());
    cluster.spec.oidc.iter_mut().for_each(|it| it.client_secret = None);
    Ok(cluster)
}

/// Changes the cluster's settings. `Timing` and `DefaultNetwork` keep their values if they are omitted.
#[cfg_attr(test, utoipa::path(post, path = "/v1/cluster/update", tag = "cluster", request_body = ClusterSpec,
    params(IfVersion, IfRevision),
    responses((status = 200, description = "changed", body = Written))))]
pub(super) async fn update(
    api: &Call,
    version: Option<Version>,
    spec: JsonWithFields<ClusterSpec>,
) -> Result<Written, ApiError> {
    let write = api.write()?;
    let JsonWithFields(mut spec, fields) = spec;
    let stored = cluster(&api.backend.view())?.spec.clone();
    fields.keep_if_omitted("Timing", &mut spec.timing, &stored.timing);
    fields.keep_if_omitted("DefaultNetwork", &mut spec.default_network, &stored.default_network);
    fields.keep_if_omitted("ApiListen", &mut spec.api_listen, &stored.api_listen);
    let shown = stored.oidc.clone().map(|it| Box::new(OidcSpec { client_secret: None, ..*it }));
    fields.keep_if_omitted("Oidc", &mut spec.oidc, &shown);
    fields.keep_if_omitted("Routing", &mut spec.routing, &stored.routing);
    let invalid = |error| ApiError::from(Rejection::Invalid { kind: Kind::Cluster, error });
    spec.validate().map_err(invalid)?;
    if let Some(routing) = &spec.routing {
        let fault =
            |field, why: String| invalid(swarm_model::spec_error::SpecError::new(field, why));
        swarm_web::check_authorities(&routing.acme_authorities)
            .map_err(|why| fault("Routing.AcmeAuthorities", why))?;
        let directory = routing.directory().map(swarm_web::WebUrl::parse).transpose();
        directory.map_err(|why| fault("Routing.AcmeDirectory", why))?;
    }
    if let Some(oidc) = &mut spec.oidc {
        oidc.client_secret = match oidc.client_secret.take() {
            // Another provider must not get the secret.
            None => stored
                .oidc
                .filter(|old| (&old.issuer, &old.client) == (&oidc.issuer, &oidc.client))
                .and_then(|old| old.client_secret),
            Some(plain) if plain.is_empty() => None,
            Some(plain) => Some(
                api.backend.seal(OidcSpec::SECRET, plain).await.map_err(|it| api.refused(it))?,
            ),
        };
    }
    let applied = api.propose(&write, Op::UpdateCluster { version, spec }).await?;
    let id = api.backend.facts().cluster_id;
    Ok(write_response::of(&applied, id))
}

/// Makes this node leave the cluster. The response is sent when the node has left. The daemon then empties its
/// data directory and exits.
#[cfg_attr(test, utoipa::path(post, path = "/v1/leave", tag = "cluster", request_body = LeaveRequest,
    responses((status = 200, description = "left"))))]
pub(super) async fn leave(
    State(api): State<Api>,
    params: Params,
    write: Write,
    Json(request): Json<LeaveRequest>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let (view, node) = (api.backend.view(), api.backend.node_id());
    let departure = if request.force { Departure::Forced } else { Departure::Leave };
    api.backend
        .judge_departure(node, departure)
        .map_err(|why| ApiError::conflict(format!("node {node} {why}")))?;
    if !request.force && view.nodes.len() > 1 {
        let only = Box::pin(api.backend.images_only_here()).await;
        if !only.is_empty() {
            return Err(ApiError::conflict(format!(
                "node {node} has the only copy of image {}: move it with `swarm image save` and `load`, \
                 remove it with `swarm image rm`, or discard it with --force",
                only.join(", image ")
            )));
        }
    }
    let left = api.backend.leave(write.caller, request.force).await;
    left.map_err(|error| api.refused(error))?;
    Ok(answer::json(StatusCode::OK, &serde_json::json!({})))
}
