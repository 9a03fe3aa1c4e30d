//! `/v1/images/blobs`: reads and stores single blobs of images, for `swarm registry serve`.

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use swarm_images::{Digest, Error, Reference};

use super::image_names::{failed, images, transferring};
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::archives::BodyReader;
use crate::serving::call::Call;
use crate::serving::request::Params;
use crate::state::Api;
use crate::types::ImageBlob;

fn digest(text: &str) -> Result<Digest, ApiError> {
    text.parse().map_err(|why: swarm_images::NoDigest| ApiError::invalid(why.to_string()))
}

/// Returns a manifest, a configuration or a compressed layer that this node has.
#[cfg_attr(test, utoipa::path(get, path = "/v1/images/blobs/{digest}", tag = "images",
    params(("digest" = String, Path, description = "sha256:…")),
    responses((status = 200, description = "the blob", body = Vec<u8>,
            content_type = "application/octet-stream"))))]
pub(crate) async fn read(api: &Call, text: &str) -> Result<(u64, Body), ApiError> {
    let (digest, images) = (digest(text)?, images(api)?);
    let size = images.here().blob_size(digest);
    let size = size.ok_or_else(|| ApiError::no_route(format!("this node has no blob {digest}")))?;
    Ok((size, Body::from_stream(images.here().serve(digest, 0))))
}

/// Stores a blob. If names are given, the blob must be the manifest or index of an image, and that image gets the
/// names. The image's other blobs must already be stored. The image also takes over the names from earlier
/// requests with the same first name.
#[cfg_attr(test, utoipa::path(post, path = "/v1/images/blobs", tag = "images",
    params(("name" = Option<Vec<String>>, Query, description = "a name for the image; may be repeated")),
    request_body(content = Vec<u8>, description = "the blob", content_type = "application/octet-stream"),
    responses((status = 200, description = "the blob", body = ImageBlob))))]
pub(crate) async fn write(
    State(api): State<Api>,
    params: Params,
    body: Body,
) -> Result<Response, ApiError> {
    let mut body = BodyReader::new(body, &api.tasks);
    let tag = |name: &str| match name.parse::<Reference>().map_err(failed)? {
        tag if tag.digest().is_none() => Ok(tag),
        _pinned => Err(ApiError::invalid(format!("{name}: a new name must not contain a digest"))),
    };
    let tags: Vec<_> =
        params.allow(&["name"])?.texts("name").into_iter().map(tag).collect::<Result<_, _>>()?;
    let store = move |images: &swarm_images::Images| {
        let (digest, size) = images.receive_blob(&mut body).map_err(failed)?;
        let named = if tags.is_empty() { Ok(()) } else { images.receive_image(digest, &tags) };
        named.map(|()| ImageBlob { digest: digest.to_string(), size }).map_err(
            |error| match error {
                Error::Incomplete { .. } | Error::BadDocument { .. } => {
                    ApiError::invalid(error.to_string())
                }
                other => failed(other),
            },
        )
    };
    Ok(answer::json(StatusCode::OK, &transferring(&api, store).await?))
}
