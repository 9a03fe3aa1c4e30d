//! Converts error responses of the API to failures of a command.

use http::StatusCode;
use swarm_native::types::ErrorBody;

use crate::exit::{Exit, Failure};

/// The failure for a response with this status and body.
pub(super) fn failure(status: StatusCode, body: &[u8]) -> Failure {
    if let Ok(error) = serde_json::from_slice::<ErrorBody>(body) {
        return of_body(error);
    }
    let exit = match status {
        StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY => Exit::Usage,
        StatusCode::NOT_FOUND => Exit::NotFound,
        StatusCode::CONFLICT => Exit::Conflict,
        StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT => Exit::Unreachable,
        _ => Exit::Failed,
    };
    let text = String::from_utf8_lossy(body);
    Failure::new(exit, format!("the node answered {status}: {}", text.trim()))
}

/// The failure for this error body.
pub(super) fn of_body(error: ErrorBody) -> Failure {
    Failure::new(Exit::of_api_code(&error.code), error.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_code_decides_and_the_status_only_without_one() {
        let body = br#"{"Message":"service web not found","Code":"not_found"}"#;
        let known = failure(StatusCode::NOT_FOUND, body);
        assert_eq!((known.exit, known.message.as_str()), (Exit::NotFound, "service web not found"));
        let bare = failure(StatusCode::PAYLOAD_TOO_LARGE, b"length limit exceeded");
        assert_eq!(bare.exit, Exit::Failed);
        assert!(bare.message.contains("length limit"), "{bare}");
    }
}
