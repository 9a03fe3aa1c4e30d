//! The three APIs, as far as a shared port has to tell them apart.

use axum::response::Response;
use http::{HeaderValue, StatusCode, header};
use serde_json::json;

use super::answer;

/// One of the node's APIs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// The native API.
    Native,
    /// Docker's Engine API.
    Docker,
    /// The Kubernetes API.
    Kubernetes,
}

/// The site in a path that begins with `/sites/NAME/`, and the path on that site.
pub(crate) fn split_site(path: &str) -> Option<(&str, &str)> {
    let rest = path.strip_prefix("/sites/")?;
    Some(rest.split_at(rest.find('/')?))
}

impl Dialect {
    pub(crate) fn of_path(path: &str) -> Self {
        match split_site(path).map_or(path, |it| it.1).split('/').nth(1).unwrap_or_default() {
            "v1" | "metrics" => Self::Native,
            "api" | "apis" | "openapi" | "version" | "healthz" | "livez" | "readyz" => {
                Self::Kubernetes
            }
            _ => Self::Docker,
        }
    }

    /// An error in the form that the API's clients show.
    pub(crate) fn refusal(self, status: StatusCode, message: &str) -> Response {
        let reason = status.canonical_reason().unwrap_or_default();
        let body = match self {
            Self::Native => {
                let code = reason.trim_start_matches("Service ").to_lowercase().replace(' ', "_");
                json!({"Code": code, "Message": message})
            }
            Self::Docker => json!({"message": message}),
            Self::Kubernetes => json!({
                "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
                "code": status.as_u16(), "reason": reason.replace(' ', ""), "message": message,
            }),
        };
        let mut response = answer::json(status, &body);
        // kubectl ignores the body of a response to discovery, but prints warnings.
        if self == Self::Kubernetes
            && let Ok(warning) = HeaderValue::from_bytes(format!("299 - {message:?}").as_bytes())
        {
            response.headers_mut().insert(header::WARNING, warning);
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubectl_gets_a_refusal_as_a_warning_also_if_it_is_not_ascii() {
        let response = Dialect::Kubernetes.refusal(StatusCode::FORBIDDEN, "not for zoë");
        assert_eq!(
            response.headers()[header::WARNING].as_bytes(),
            "299 - \"not for zoë\"".as_bytes()
        );
    }
}
