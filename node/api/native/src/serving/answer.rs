//! The formats of a response: one JSON document, or a stream of JSON lines.

use std::convert::Infallible;

use axum::body::{Body, Bytes};
use axum::response::{IntoResponse as _, Response};
use futures::future::BoxFuture;
use futures::stream::{BoxStream, poll_fn};
use futures::{Stream, StreamExt, TryStreamExt as _};
use http::{HeaderValue, StatusCode, header};
use serde::Serialize;
use swarm_gate::audit::AuditResult;
use tokio_util::sync::CancellationToken;

use crate::errors::ApiError;
use crate::types::ErrorBody;

const JSON: HeaderValue = HeaderValue::from_static("application/json");
const JSON_LINES: HeaderValue = HeaderValue::from_static("application/x-ndjson");
/// Maximum number of lines that are sent in one chunk.
const LINES_AT_ONCE: usize = 64;

/// A response with one JSON document.
pub(crate) fn json<T: Serialize>(status: StatusCode, value: &T) -> Response {
    let (status, body) = match serde_json::to_vec(value) {
        Ok(body) => (status, body),
        // This cannot happen: the map keys of these types are strings, and their serializers cannot fail.
        Err(error) => {
            tracing::error!(%error, "an answer cannot be written as JSON");
            (StatusCode::INTERNAL_SERVER_ERROR, br#"{"Message":"","Code":"internal"}"#.to_vec())
        }
    };
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, JSON);
    response
}

/// A response with a JSON document that is already serialized.
pub(crate) fn written_json(body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    response.headers_mut().insert(header::CONTENT_TYPE, JSON);
    response
}

pub(crate) fn ok<T: Serialize>(value: T) -> Response {
    json(StatusCode::OK, &value)
}

pub(crate) fn created<T: Serialize>(value: T) -> Response {
    json(StatusCode::CREATED, &value)
}

pub(crate) fn no_content((): ()) -> Response {
    StatusCode::NO_CONTENT.into_response()
}

pub(crate) fn tar(archive: Body) -> Response {
    ([(header::CONTENT_TYPE, "application/x-tar")], archive).into_response()
}

pub(crate) fn sized((size, body): (u64, Body)) -> Response {
    ([(header::CONTENT_LENGTH, size)], body).into_response()
}

/// A stream of values. An error is its last item.
pub struct Lines<T>(pub BoxStream<'static, Result<T, ErrorBody>>);

impl<T> std::fmt::Debug for Lines<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Lines")
    }
}

impl<T> Lines<T> {
    pub(super) fn new(
        values: impl Stream<Item = Result<T, ApiError>> + Send + 'static,
        ending: &CancellationToken,
    ) -> Self {
        Self(
            values
                .map_err(|error| error.body())
                .take_until(ending.clone().cancelled_owned())
                .boxed(),
        )
    }
}

impl<T: Serialize + 'static> Lines<T> {
    /// A response with one line for each item.
    pub(crate) fn respond(self) -> Response {
        let chunks = self.0.ready_chunks(LINES_AT_ONCE).map(|values| {
            let mut chunk = Vec::new();
            for value in values {
                match value {
                    Ok(value) => append(&mut chunk, &value),
                    Err(error) => append(&mut chunk, &error),
                }
            }
            Ok::<_, Infallible>(Bytes::from(chunk))
        });
        ([(header::CONTENT_TYPE, JSON_LINES)], Body::from_stream(chunks)).into_response()
    }
}

/// Streams one line per value, until the stream ends, the client disconnects or the daemon stops.
pub(crate) fn lines<T: Serialize + 'static>(
    values: impl Stream<Item = Result<T, ApiError>> + Send + 'static,
    ending: &CancellationToken,
) -> Response {
    Lines::new(values, ending).respond()
}

/// `body`, which fails when `ended` completes. A regular end would make a truncated archive look complete.
pub(crate) fn revocable(body: Body, ended: BoxFuture<'static, ()>) -> Body {
    let mut pieces = body.into_data_stream().take_until(ended);
    Body::from_stream(poll_fn(move |context| {
        let lost = |()| Err(axum::Error::new("the caller has lost a credential or a grant"));
        pieces.poll_next_unpin(context).map(|next| next.or_else(|| pieces.take_result().map(lost)))
    }))
}

fn append<T: Serialize>(chunk: &mut Vec<u8>, value: &T) {
    let whole = chunk.len();
    match serde_json::to_writer(&mut *chunk, value) {
        Ok(()) => chunk.push(b'\n'),
        Err(error) => {
            tracing::error!(%error, "a line cannot be written as JSON");
            chunk.truncate(whole);
        }
    }
}

/// Makes the audit log record the request with `result`, whatever its action and status are.
pub(crate) fn audited(result: AuditResult, mut response: Response) -> Response {
    response.extensions_mut().insert(result);
    response
}

/// Marks a successful `response` whose content reports a refusal with this `status`.
pub(crate) fn refused(status: StatusCode, response: Response) -> Response {
    let is_denied = status == StatusCode::FORBIDDEN;
    audited(if is_denied { AuditResult::Denied } else { AuditResult::Failed }, response)
}
