//! Responses and errors of the OCI distribution protocol.

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode};
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use serde_json::json;

use crate::exit::{Exit, Failure};

/// A response, whose body may come from the node.
pub(super) type Reply = Response<Either<Full<Bytes>, Incoming>>;

/// A refused request: the HTTP status, the protocol's error code, and a message.
#[derive(Debug)]
pub(super) struct Refusal(pub(super) StatusCode, pub(super) &'static str, pub(super) String);

impl Refusal {
    /// The refusal for a failed request to the node. `code` is used for client errors.
    pub(super) fn of(code: &'static str) -> impl FnOnce(Failure) -> Self {
        move |failure| match failure.exit {
            Exit::NotFound => Self(StatusCode::NOT_FOUND, code, failure.message),
            Exit::Usage => Self(StatusCode::BAD_REQUEST, code, failure.message),
            _other => Self(StatusCode::INTERNAL_SERVER_ERROR, "UNKNOWN", failure.message),
        }
    }

    pub(super) fn into_reply(self) -> Reply {
        let Self(status, code, message) = self;
        let body = json!({ "errors": [{ "code": code, "message": message }] }).to_string();
        let mut headers = vec![("content-type", "application/json")];
        if status == StatusCode::UNAUTHORIZED {
            headers
                .extend([("www-authenticate", "Basic realm=\"swarm\""), ("connection", "close")]);
        }
        reply(status, &headers, body.into())
    }
}

/// A response with a body in memory.
pub(super) fn reply(status: StatusCode, headers: &[(&'static str, &str)], body: Bytes) -> Reply {
    let mut reply = Response::new(Either::Left(Full::new(body)));
    *reply.status_mut() = status;
    for (name, value) in
        headers.iter().chain(&[("docker-distribution-api-version", "registry/2.0")])
    {
        if let Ok(value) = HeaderValue::from_str(value) {
            reply.headers_mut().insert(*name, value);
        }
    }
    reply
}
