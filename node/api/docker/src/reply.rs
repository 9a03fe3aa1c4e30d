//! Responses: JSON documents, streams, and errors in Docker's form.

use std::rc::Rc;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use serde::Serialize;
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};
use swarm_native::{Archive, Body, BodyError};

use super::error::Error;

/// A response.
pub(crate) type Reply = Response<Body>;

/// A response with a body of the media type `kind`.
pub(crate) fn with_body(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Reply {
    let body = Full::new(body.into()).map_err(|never| match never {}).boxed_unsync();
    let mut reply = Response::new(body);
    *reply.status_mut() = status;
    reply.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    reply
}

/// A JSON document.
///
/// # Errors
/// Never fails in practice, because all response types can be serialized.
pub(crate) fn json<T: Serialize>(status: StatusCode, value: &T) -> Result<Reply, Error> {
    let body = serde_json::to_vec(value).map_err(|error| Error::internal(error.to_string()))?;
    Ok(with_body(status, "application/json", body))
}

/// A JSON document with status 200.
///
/// # Errors
/// See [`json`].
pub(crate) fn ok<T: Serialize>(value: &T) -> Result<Reply, Error> {
    json(StatusCode::OK, value)
}

/// Serializes a value once, for a document that contains the value many times.
pub(crate) fn fragment<T: Serialize>(value: &T) -> Rc<RawValue> {
    to_raw_value(value).expect("Docker's types have only strings as keys").into()
}

/// A response without a body.
pub(crate) fn empty(status: StatusCode) -> Reply {
    let mut reply = Response::new(Full::default().map_err(|never| match never {}).boxed_unsync());
    *reply.status_mut() = status;
    reply
}

/// A response with a streaming body.
pub(crate) fn stream(
    kind: &'static str,
    pieces: impl Stream<Item = Result<Bytes, BodyError>> + Send + 'static,
) -> Reply {
    let mut reply =
        Response::new(StreamBody::new(pieces.map(|it| it.map(Frame::data))).boxed_unsync());
    reply.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    reply
}

/// An error response.
pub(crate) fn refusal(error: &Error) -> Reply {
    let body = json!({ "message": error.message }).to_string();
    with_body(error.status, "application/json", body)
}

/// A response with a tar archive.
pub(crate) fn tar(archive: Archive) -> Reply {
    stream("application/x-tar", archive.into_data_stream().map(|piece| Ok(piece?)))
}
