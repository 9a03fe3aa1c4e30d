//! Converts error responses of a registry.

use http::{Response, StatusCode};
use serde::Deserialize;

use super::exchange::Body;
use super::session::Session;
use crate::Error;
use crate::error::plain;

/// Maximum size of the body of an error response. A longer body is ignored.
const SAID_MAX: u64 = 64 << 10;

/// The body of an error response in the registry protocol.
#[derive(Debug, Default, Deserialize)]
struct Said {
    #[serde(default)]
    errors: Vec<Reason>,
}

#[derive(Debug, Deserialize)]
struct Reason {
    #[serde(default)]
    code: String,
    #[serde(default)]
    message: String,
}

/// Converts the response into an error for the user.
pub(super) async fn of(session: &Session, answer: Response<Body>) -> Error {
    let status = answer.status();
    let said = answer.into_body().whole(SAID_MAX).await.unwrap_or_default();
    let needs_tls = status == StatusCode::BAD_REQUEST
        && !session.place.has_tls
        && String::from_utf8_lossy(&said).contains("HTTPS");
    let said: Said = serde_json::from_slice(&said).unwrap_or_default();
    let why = match said.errors.first() {
        Some(Reason { code, message }) if message.is_empty() => format!(" ({code})"),
        Some(Reason { message, .. }) => format!(" ({message})"),
        None => String::new(),
    };
    let why = plain(why.as_ref());
    let (registry, image) = (session.registry.clone(), session.image.clone());
    match status {
        // Servers written in Go, and nginx, answer plain HTTP with this text.
        StatusCode::BAD_REQUEST if needs_tls => {
            let why = "it accepts only TLS, which is not used for loopback addresses: use the name in \
                       its certificate";
            Error::Registry { registry, why: why.to_owned() }
        }
        // The token server has accepted the login, but the login does not permit this request.
        StatusCode::UNAUTHORIZED if session.has_token() => {
            Error::Forbidden { registry, image, why }
        }
        StatusCode::UNAUTHORIZED => session.login_needed(),
        StatusCode::FORBIDDEN => Error::Forbidden { registry, image, why },
        StatusCode::NOT_FOUND => Error::NotThere { registry, image },
        StatusCode::TOO_MANY_REQUESTS => Error::Busy { registry },
        _other => Error::Registry { registry, why: format!("it answered {status}{why}") },
    }
}
