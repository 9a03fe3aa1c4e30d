//! Responses: JSON documents, streams, and refusals as objects of the kind `Status`.

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use serde_json::{Value, json};
use swarm_native::Body;
use swarm_native::Refusal;

/// The size of the pieces of a long response. A connection buffers several pieces for a slow client.
pub(crate) const PIECE_BYTES: usize = 8 * 1024;

/// The response to a request.
pub(crate) type Reply = Response<Body>;

/// Why a request is refused.
#[derive(Debug)]
pub(crate) struct Error {
    pub(crate) code: StatusCode,
    pub(crate) message: String,
    /// The `details` of the `Status`: the object and its invalid fields.
    pub(crate) details: Value,
}

impl From<Refusal> for Error {
    fn from(Refusal { status, body }: Refusal) -> Self {
        Self::new(status, body.message)
    }
}

impl Error {
    pub(crate) fn new(code: StatusCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), details: json!({}) }
    }

    pub(crate) fn bad(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn bad_option(name: &str, given: &str, supported: &str) -> Self {
        let message =
            format!("{name}: Unsupported value: {given:?}: supported values: {supported}");
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, message)
    }

    /// The response. Its fields are in the order of Kubernetes, because some clients compare the text.
    pub(crate) fn reply(&self) -> Reply {
        let ordered = |names: &str, field: &dyn Fn(&str) -> Option<String>| {
            let fields = names.split(' ').filter_map(|it| Some(format!("\"{it}\":{}", field(it)?)));
            format!("{{{}}}", Vec::from_iter(fields).join(","))
        };
        let detail =
            |name: &str| self.details.get(name).filter(|it| *it != "").map(Value::to_string);
        let (status, details) =
            (self.status(), ordered("name group kind uid causes retryAfterSeconds", &detail));
        let text =
            ordered("kind apiVersion metadata status message reason details code", &|name| {
                match name {
                    "details" => (details != "{}" || self.code == StatusCode::NOT_FOUND)
                        .then(|| details.clone()),
                    _ => status.get(name).map(Value::to_string),
                }
            });
        let mut reply = document(self.code, text + "\n");
        if let Some(seconds) = self.details["retryAfterSeconds"].as_u64() {
            reply.headers_mut().insert(header::RETRY_AFTER, seconds.into());
        }
        reply
    }

    pub(crate) fn internal(error: impl std::fmt::Display) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    }

    /// The error for a Kubernetes operation that this server does not support.
    pub(crate) fn unsupported(message: impl Into<String>) -> Self {
        Self::new(StatusCode::METHOD_NOT_ALLOWED, message)
    }

    /// The `Status` object for the client.
    pub(crate) fn status(&self) -> Value {
        let reason = match self.code.as_u16() {
            409 if self.message.ends_with("already exists") => "AlreadyExists".to_owned(),
            410 => "Expired".to_owned(),
            413 => "RequestEntityTooLarge".to_owned(),
            422 => "Invalid".to_owned(),
            504 => "Timeout".to_owned(),
            500 => "InternalError".to_owned(),
            _ => self.code.canonical_reason().unwrap_or_default().replace(' ', ""),
        };
        json!({
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
            "message": self.message, "reason": reason, "details": self.details, "code": self.code.as_u16(),
        })
    }
}

fn typed(kind: &'static str, body: Body) -> Reply {
    let mut reply = Response::new(body);
    reply.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    reply
}

/// A JSON document.
pub(crate) fn json(code: StatusCode, value: &Value) -> Reply {
    document(code, serde_json::to_string(value).unwrap_or_default())
}

/// A JSON document that is already serialized.
pub(crate) fn document(code: StatusCode, text: String) -> Reply {
    let body = Full::from(text).map_err(|never| match never {});
    let mut reply = typed("application/json", body.boxed_unsync());
    *reply.status_mut() = code;
    reply
}

/// The response to a successful request.
pub(crate) fn ok(value: &Value) -> Reply {
    json(StatusCode::OK, value)
}

/// A body that arrives piece by piece.
pub(crate) fn stream(
    kind: &'static str,
    pieces: impl Stream<Item = impl Into<Bytes>> + Send + 'static,
) -> Reply {
    let frames = pieces.map(|piece| Ok(Frame::data(piece.into())));
    typed(kind, StreamBody::new(frames).boxed_unsync())
}

/// Like [`stream`], but an error breaks the connection, so that the body does not look complete.
pub(crate) fn breakable(
    kind: &'static str,
    pieces: impl Stream<Item = Result<String, Error>> + Send + 'static,
) -> Reply {
    let frame = |piece: Result<String, Error>| match piece {
        Ok(piece) => Ok(Frame::data(piece.into())),
        Err(error) => Err(std::io::Error::other(error.message).into()),
    };
    typed(kind, StreamBody::new(pieces.map(frame)).boxed_unsync())
}

/// Adds warnings, which kubectl prints.
pub(crate) fn warned(mut reply: Reply, warnings: &[String]) -> Reply {
    for warning in warnings {
        let plain = warning.replace(|c: char| !matches!(c, ' '..='~'), "?");
        if let Ok(value) = format!("299 - {plain:?}").parse() {
            reply.headers_mut().append(header::WARNING, value);
        }
    }
    reply
}
