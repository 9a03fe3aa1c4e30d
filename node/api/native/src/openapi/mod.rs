//! `/v1/openapi.json`: the machine-readable description of the API. A test generates the files beside this one,
//! so the program has no code for schemas.

#[cfg(test)]
mod tests;

use axum::response::Response;
use flate2::read::DeflateDecoder;

use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::request::Params;

/// Describes the API.
#[cfg_attr(test, utoipa::path(get, path = "/v1/openapi.json", tag = "info",
    responses((status = 200, description = "this document", body = utoipa::openapi::Object))))]
pub(super) async fn document(params: Params) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let packed = DeflateDecoder::new(&include_bytes!(concat!(env!("OUT_DIR"), "/openapi"))[..]);
    Ok(answer::written_json(
        std::io::read_to_string(packed).expect("the build has compressed a text"),
    ))
}
