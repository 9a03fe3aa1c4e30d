//! Refusals, with the statuses and the body of Docker's API.

use http::StatusCode;
use swarm_node::api::types::ErrorBody;

/// A refused request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Error {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
    /// The code of the native API; empty if the request did not reach it.
    pub(crate) code: String,
}

impl Error {
    fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), code: String::new() }
    }

    /// The request is invalid, or asks for something that does not exist here.
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    /// The object does not exist.
    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// The state of the object does not allow the request.
    pub(crate) fn conflict(message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    /// Docker has this request, and swarm has not. Clients that try several kinds of objects look for the words
    /// "not supported".
    pub(crate) fn unsupported(what: &str, hint: &str) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, format!("{what} is not supported by swarm{hint}"))
    }

    /// An answer of the node that cannot be read.
    pub(crate) fn internal(message: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }

    /// A refusal of the native API.
    pub(crate) fn native(status: StatusCode, ErrorBody { message, code }: ErrorBody) -> Self {
        // Clients look for these words before they read the object again.
        let message = match code.as_str() {
            "version_conflict" => format!("update out of sequence: {message}"),
            _ => message,
        };
        Self { status, message, code }
    }

    /// Whether the object does not exist.
    pub(crate) fn is_not_found(&self) -> bool {
        self.status == StatusCode::NOT_FOUND
    }
}
