//! Errors, with the status codes and messages of Docker's API.

use http::StatusCode;
use swarm_native::Refusal;
use swarm_native::types::ErrorBody;

/// A failed request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Error {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
    /// The error code of the native API; empty if this crate created the error.
    pub(crate) code: String,
}

impl Error {
    fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), code: String::new() }
    }

    /// The request is invalid.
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

    /// The request is valid, but not allowed.
    pub(crate) fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, message)
    }

    /// The node's membership in the swarm does not allow the request.
    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// The request needs a feature of Docker that swarm lacks. `hint` is empty, or begins with `: `. The message
    /// must contain "not supported": some clients try a name as one kind of object after another, and they check
    /// for this text.
    pub(crate) fn unsupported(what: &str, hint: &str) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, format!("{what} is not supported by swarm{hint}"))
    }

    /// An internal failure.
    pub(crate) fn internal(message: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }

    /// An error response of the native API.
    pub(crate) fn native(status: StatusCode, ErrorBody { message, code }: ErrorBody) -> Self {
        // Clients check for the phrase "update out of sequence". When they see it, they read the object again and
        // retry.
        let message = match code.as_str() {
            "version_conflict" => format!("{message}: update out of sequence"),
            _ => message,
        };
        Self { status, message, code }
    }

    /// Whether the object does not exist.
    pub(crate) fn is_not_found(&self) -> bool {
        self.status == StatusCode::NOT_FOUND
    }
}

impl From<Refusal> for Error {
    fn from(Refusal { status, body }: Refusal) -> Self {
        Self::native(status, body)
    }
}
