//! `/v1/bundles`: releases and receipts as bytes, for sites without a link.

use std::io::Read as _;

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use swarm_access::Need::Right;
use swarm_access::resources::{BUNDLES, CREATE, UPDATE};
use swarm_federation::bundle;
use swarm_file::blocking::Blocking;

use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::archives::BodyReader;
use crate::serving::request::Params;
use crate::serving::route::{Route, post};
use crate::state::Api;
#[cfg(test)]
use swarm_federation::bundle::{BundleCheck, NewBundle, Receipt, ReceiptResult};

/// A longer receipt is cut off, and therefore refused as damaged.
const RECEIPT_BYTES_MAX: u64 = 1 << 20;

pub(super) fn routes() -> Vec<Route> {
    vec![
        post("/v1/bundles/create", Right(CREATE, BUNDLES), create_bundle),
        post("/v1/bundles/apply", Right(UPDATE, BUNDLES), apply_bundle),
        post("/v1/bundles/receipt", Right(UPDATE, BUNDLES), write_receipt),
        post("/v1/bundles/receipts", Right(CREATE, BUNDLES), read_receipt),
    ]
}

/// On a hub: signs the index of a site's bundle, and fetches the bundle's blobs to this node.
#[cfg_attr(test, utoipa::path(post, path = "/v1/bundles/create", tag = "fleets",
    params(("site" = String, Query, description = "the name of the site"),
        ("full" = Option<bool>, Query, description = "include the blobs that the site's last receipt lists")),
    responses((status = 200, description = "the bundle", body = NewBundle))))]
pub(crate) async fn create_bundle(
    State(api): State<Api>,
    params: Params,
) -> Result<Response, ApiError> {
    let is_full = params.allow(&["full", "site"])?.switch("full")?.unwrap_or(false);
    let site = params.text("site").and_then(|it| it.parse().ok());
    let site = site.ok_or_else(|| ApiError::invalid("the parameter `site` must name a site"))?;
    let created = Box::pin(bundle::create(&api.federation, &site, is_full)).await?;
    Ok(answer::json(StatusCode::OK, &created))
}

/// On a site: verifies a bundle, and stores its blobs and its target.
#[cfg_attr(test, utoipa::path(post, path = "/v1/bundles/apply", tag = "fleets",
    params(("dry-run" = Option<bool>, Query, description = "only check the index, and list the wanted blobs")),
    request_body(content = Vec<u8>, content_type = "application/octet-stream",
        description = "the length of the index in 4 bytes (big-endian), the index, and each wanted blob after \
            the 64 digits of its digest"),
    responses((status = 200, description = "accepted", body = BundleCheck))))]
pub(crate) async fn apply_bundle(
    State(api): State<Api>,
    params: Params,
    body: Body,
) -> Result<Response, ApiError> {
    let body = Box::new(BodyReader::new(body, &api.tasks));
    let is_dry = params.allow(&["dry-run"])?.switch("dry-run")?.unwrap_or(false);
    let check = Box::pin(bundle::apply(&api.federation, body, is_dry)).await?;
    Ok(answer::json(StatusCode::OK, &check))
}

/// On a site: signs a receipt with the site's status.
#[cfg_attr(test, utoipa::path(post, path = "/v1/bundles/receipt", tag = "fleets",
    responses((status = 200, description = "the receipt", body = Receipt))))]
pub(crate) async fn write_receipt(
    State(api): State<Api>,
    params: Params,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    Ok(answer::json(StatusCode::OK, &Box::pin(bundle::receipt(&api.federation)).await?))
}

/// On a hub: takes a site's receipt, or its request to join.
#[cfg_attr(test, utoipa::path(post, path = "/v1/bundles/receipts", tag = "fleets",
    params(("join" = Option<bool>, Query, description = "the file is a request to join")),
    request_body(content = Vec<u8>, description = "the file", content_type = "application/octet-stream"),
    responses((status = 200, description = "accepted", body = ReceiptResult))))]
pub(crate) async fn read_receipt(
    State(api): State<Api>,
    params: Params,
    body: Body,
) -> Result<Response, ApiError> {
    let (mut body, mut file) =
        (BodyReader::new(body, &api.tasks).take(RECEIPT_BYTES_MAX), Vec::new());
    let is_join = params.allow(&["join"])?.switch("join")?.unwrap_or(false);
    let file = Blocking::Threads.run(move || body.read_to_end(&mut file).map(|_count| file)).await;
    let file = file.map_err(|error| ApiError::invalid(error.to_string()))?;
    let result = Box::pin(bundle::read_receipt(&api.federation, &file, is_join)).await?;
    Ok(answer::json(StatusCode::OK, &result))
}
