//! The response to a failed request: a status, a stable code, and a message for users.
//!
//! Only this module converts rejections and errors to HTTP.

use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use swarm_access::Denial;
use swarm_gate::backend::ProposeError;
use swarm_model::meta::Revision;
use swarm_model::outcome::{Kind, Rejection};

use crate::serving::headers::{REVISION, STALE};
use crate::types::ErrorBody;

/// The error code for a name or id prefix that matches several objects.
pub(super) const AMBIGUOUS: &str = "ambiguous";

/// A failed request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ApiError {
    pub(super) status: StatusCode,
    pub(super) code: &'static str,
    pub(super) message: String,
    /// Whether the error is based on a view that may lack newer changes.
    pub(super) stale: bool,
    /// The revision on which a read is based.
    pub(super) revision: Option<Revision>,
}

impl ApiError {
    /// The caller has too many open requests.
    pub(super) fn too_many(message: String) -> Self {
        Self::new(StatusCode::TOO_MANY_REQUESTS, "unavailable", message)
    }

    fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self { status, code, message: message.into(), stale: false, revision: None }
    }

    /// The request itself is invalid.
    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid", message)
    }

    /// The object does not exist.
    pub(super) fn not_found(kind: Kind, reference: &str) -> Self {
        Self::from(Rejection::NotFound { kind, reference: reference.to_owned() })
    }

    /// A name or id prefix matches several objects, or a request to change an object gives too short an id prefix.
    pub(super) fn ambiguous(message: String) -> Self {
        Self::new(StatusCode::CONFLICT, AMBIGUOUS, message)
    }

    /// The object's state does not allow the request.
    pub(super) fn conflict(message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, "conflict", message)
    }

    /// The object is in use by another object.
    pub(super) fn in_use(message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, "in_use", message)
    }

    /// The caller lacks the permission.
    pub(super) fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "forbidden", message)
    }

    /// The request has no valid credential.
    pub(super) fn unauthorized(message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "unauthorized", message)
    }

    /// The body exceeds the size limit.
    pub(super) fn too_large(message: impl Into<String>) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
    }

    /// The body did not arrive in time.
    pub(super) fn too_slow(message: impl Into<String>) -> Self {
        Self::new(StatusCode::REQUEST_TIMEOUT, "invalid", message)
    }

    /// The route does not exist, or this node does not have the requested container, image or blob.
    pub(super) fn no_route(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "not_found", message)
    }

    /// The route does not support the method.
    pub(super) fn wrong_method(message: impl Into<String>) -> Self {
        Self::new(StatusCode::METHOD_NOT_ALLOWED, "invalid", message)
    }

    /// No majority of the voters responds.
    pub(super) fn no_quorum(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "no_quorum", message)
    }

    /// This node cannot serve the request now.
    pub(super) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", message)
    }

    /// It is unknown whether the change was made.
    pub(super) fn unknown_outcome(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "unknown_outcome", message)
    }

    /// The requested events are no longer stored.
    pub(super) fn gone(message: impl Into<String>) -> Self {
        Self::new(StatusCode::GONE, "gone", message)
    }

    /// An internal error.
    pub(super) fn internal(message: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", message)
    }

    /// The body of the response.
    pub(super) fn body(self) -> ErrorBody {
        ErrorBody { message: self.message, code: self.code.to_owned() }
    }
}

impl From<Denial> for ApiError {
    fn from(denial: Denial) -> Self {
        let message = denial.to_string();
        if denial.needs_login() { Self::unauthorized(message) } else { Self::forbidden(message) }
    }
}

impl From<swarm_federation::Error> for ApiError {
    fn from(error: swarm_federation::Error) -> Self {
        use swarm_federation::Error;
        match error {
            Error::Invalid(message) => Self::invalid(message),
            Error::NotFound(message) => Self::no_route(message),
            Error::Conflict(message) => Self::conflict(message),
            Error::Forbidden(message) => Self::forbidden(message),
            Error::Unavailable(message) => Self::unavailable(message),
            Error::Propose(error) => Self::of_proposal(error, || {
                ("no majority of the managers answers".to_owned(), "see `swarm status`")
            }),
        }
    }
}

impl From<swarm_fleet::Error> for ApiError {
    fn from(error: swarm_fleet::Error) -> Self {
        swarm_federation::Error::from(error).into()
    }
}

impl From<Rejection> for ApiError {
    fn from(rejection: Rejection) -> Self {
        let message = rejection.to_string();
        let (status, code) = match rejection {
            Rejection::NotFound { .. }
            | Rejection::NoSuchVersion { .. }
            | Rejection::NoRun { .. } => (StatusCode::NOT_FOUND, "not_found"),
            Rejection::NameTaken { .. } => (StatusCode::CONFLICT, "name_taken"),
            Rejection::VersionConflict { .. } => (StatusCode::CONFLICT, "version_conflict"),
            Rejection::RevisionConflict { .. } => (StatusCode::CONFLICT, "revision_conflict"),
            Rejection::InUse { .. } | Rejection::PortTaken { .. } => {
                (StatusCode::CONFLICT, "in_use")
            }
            Rejection::Invalid { .. } => (StatusCode::BAD_REQUEST, "invalid"),
            Rejection::NodeNotDown { .. }
            | Rejection::LastManager { .. }
            | Rejection::LosesVolumes { .. }
            | Rejection::NoUpdate { .. }
            | Rejection::NotAJob { .. }
            | Rejection::RunActive { .. }
            | Rejection::Access { .. }
            | Rejection::AlreadyInitialised => (StatusCode::CONFLICT, "conflict"),
            Rejection::Outdated | Rejection::NotAdmitted => (StatusCode::CONFLICT, OUTDATED),
            Rejection::KeyReplaced => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            Rejection::TokenExpired => (StatusCode::FORBIDDEN, "forbidden"),
            // Only plans of the leader can be refused because of their term, so this is an internal error.
            Rejection::StaleTerm { .. } => (StatusCode::INTERNAL_SERVER_ERROR, "internal"),
        };
        Self::new(status, code, message)
    }
}

impl ApiError {
    /// The response to a change that failed. `standing` describes which voters are reachable, and gives the
    /// remedy.
    pub(super) fn of_proposal(
        error: ProposeError,
        standing: impl FnOnce() -> (String, &'static str),
    ) -> Self {
        match error {
            ProposeError::Rejected(rejection) => rejection.into(),
            ProposeError::NoQuorum { waited, may_apply } => {
                let fate = if may_apply {
                    "the change may still be made once a majority is back"
                } else {
                    "nothing was changed"
                };
                let waited = waited.as_secs_f32();
                let (standing, remedy) = standing();
                Self::no_quorum(format!(
                    "no quorum: {standing}; tried for {waited:.1} s, {fate}; {remedy}"
                ))
            }
            ProposeError::Unknown => Self::unknown_outcome(format!(
                "{error}: check the current state before you retry, or repeat the request with its Idempotency-Key"
            )),
            ProposeError::Forbidden { reason } => {
                Self::new(StatusCode::FORBIDDEN, "forbidden", reason)
            }
            ProposeError::Unreadable { reason } => Self::conflict(reason),
            ProposeError::TooLarge { .. } => Self::too_large(error.to_string()),
            ProposeError::Unavailable { reason } => Self::unavailable(reason),
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = self.status;
        // After these two errors, the rest of the request's body is not read, so the connection cannot be reused.
        let close = matches!(status, StatusCode::PAYLOAD_TOO_LARGE | StatusCode::REQUEST_TIMEOUT);
        let (stale, revision) = (self.stale, self.revision);
        let mut response = crate::serving::answer::json(status, &self.body());
        if let Some(revision) = revision {
            response.headers_mut().insert(REVISION, HeaderValue::from(revision.0));
        }
        if stale {
            response.headers_mut().insert(STALE, HeaderValue::from_static("true"));
        }
        if close {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}

/// The code of a change that must be computed again.
pub const OUTDATED: &str = "outdated";

/// A failed request, as the other APIs see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The status code.
    pub status: StatusCode,
    /// The message and its code.
    pub body: ErrorBody,
}

pub(super) fn refusal(error: ApiError) -> Refusal {
    Refusal { status: error.status, body: error.body() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use swarm_model::meta::Version;

    fn proposal(error: ProposeError) -> (u16, &'static str) {
        let error = ApiError::of_proposal(error, || ("1 of 3 voters is heard".to_owned(), ""));
        (error.status.as_u16(), error.code)
    }

    #[test]
    fn rejections_have_their_status_and_code() {
        let name = || "web".to_owned();
        let conflict = Rejection::VersionConflict {
            kind: Kind::Service,
            name: name(),
            have: Version(2),
            given: Version(1),
        };
        assert_eq!(proposal(conflict.into()), (409, "version_conflict"));
        let taken = Rejection::NameTaken { kind: Kind::Service, name: name() };
        assert_eq!(proposal(taken.into()), (409, "name_taken"));
        let missing = Rejection::NotFound { kind: Kind::Service, reference: name() };
        assert_eq!(proposal(missing.into()), (404, "not_found"));
    }

    #[test]
    fn the_error_for_a_lost_quorum_names_the_reachable_nodes_and_the_outcome() {
        let error = ApiError::of_proposal(
            ProposeError::NoQuorum { waited: Duration::from_secs(10), may_apply: false },
            || ("1 of 3 voters is heard".to_owned(), ""),
        );
        assert_eq!((error.status.as_u16(), error.code), (503, "no_quorum"));
        assert!(error.message.contains("1 of 3 voters"), "{}", error.message);
        assert!(error.message.contains("nothing was changed"), "{}", error.message);
        assert_eq!(proposal(ProposeError::Unknown), (503, "unknown_outcome"));
    }
}
