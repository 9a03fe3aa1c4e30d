//! Converts error responses of a registry.

use http::{Response, StatusCode};
use serde::Deserialize;
use swarm_file::shown::plain;
use swarm_web::address::Address;
use swarm_web::exchange::Body;

use super::caller::Caller;
use super::pauses::{Limit, Pause};
use super::session::Session;
use super::tokens::Grant;
use crate::Error;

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

/// The registry's message in the body `said`, in brackets; empty if there is none.
fn reason(said: &[u8]) -> String {
    let said: Said = serde_json::from_slice(said).unwrap_or_default();
    let Some(Reason { code, message }) = said.errors.first() else { return String::new() };
    let text = if message.is_empty() { code } else { message };
    format!(" ({})", plain(text.as_ref()))
}

async fn read(mut body: Body) -> Vec<u8> {
    body.whole(SAID_MAX).await.unwrap_or_default()
}

/// Converts a final response into an error for the user.
pub(super) async fn of(session: &Session, answer: Response<Body>) -> Error {
    let status = answer.status();
    let said = read(answer.into_body()).await;
    // Servers written in Go, and nginx, answer plain HTTP with this word.
    let needs_tls = !session.place.has_tls && String::from_utf8_lossy(&said).contains("HTTPS");
    let (registry, image, why) = (session.registry.clone(), session.image.clone(), reason(&said));
    match status {
        StatusCode::BAD_REQUEST if needs_tls => session.odd(
            "it accepts only TLS, which is not used for loopback addresses: use the name in its \
             certificate",
        ),
        // ECR names a missing repository, which it does not create for a push.
        StatusCode::NOT_FOUND if session.actions.contains("push") => {
            Error::NoRepository { registry, image, why }
        }
        StatusCode::NOT_FOUND => Error::NotThere { registry, image },
        _other => session.odd(format!("it answered {status}{why}")),
    }
}

/// The error for a 401 or 403 that no further challenge can overcome. `sent` has authorized the request.
pub(super) async fn denied(
    session: &Session,
    caller: &Caller,
    sent: Option<Grant>,
    answer: Response<Body>,
) -> Error {
    let is_forbidden = answer.status() == StatusCode::FORBIDDEN;
    let why = reason(&read(answer.into_body()).await);
    match sent {
        Some(Grant::Token(token)) => match token.withheld_from {
            Some(server) => elsewhere(session, &server),
            // The token server has accepted the login, but the login does not permit this request.
            None => refused(session, caller, is_forbidden || caller.has_login(), why),
        },
        Some(Grant::Password) | None => refused(session, caller, is_forbidden, why),
    }
}

/// The error for a 401 or 403 of a token server.
pub(super) async fn no_token(
    session: &Session,
    caller: &Caller,
    withheld_from: Option<Address>,
    answer: Response<Body>,
) -> Error {
    // GHCR refuses an anonymous token for a private image with 403.
    let is_forbidden = answer.status() == StatusCode::FORBIDDEN && caller.has_login();
    let why = reason(&read(answer.into_body()).await);
    match withheld_from {
        Some(server) => elsewhere(session, &server),
        None => refused(session, caller, is_forbidden, why),
    }
}

fn refused(session: &Session, caller: &Caller, is_forbidden: bool, why: String) -> Error {
    let (registry, image) = (session.registry.clone(), session.image.clone());
    if is_forbidden {
        return Error::Forbidden { registry, image, why };
    }
    if caller.server != session.place {
        return elsewhere(session, &caller.server);
    }
    let why = session.logins.failure().map_or(why, |failure| format!(" ({failure})"));
    Error::Login { registry, image, has_login: caller.has_login(), why }
}

/// The error for a redirect to a server that would need the login or the content of a request.
pub(super) fn elsewhere(session: &Session, server: &Address) -> Error {
    let (registry, image) = (session.registry.clone(), session.image.clone());
    Error::Redirected { registry, image, to: server.authority() }
}

/// Begins a pause after the 429 `answer`, and returns the error for it.
pub(super) async fn limited(
    session: &Session,
    caller: &Caller,
    limit: Limit,
    answer: Response<Body>,
) -> Error {
    let (head, body) = answer.into_parts();
    let why = reason(&read(body).await);
    paused(session, caller, &session.client.pauses.begin(caller, limit, &head.headers, why))
}

/// The error for a request during `pause`.
pub(super) fn paused(session: &Session, caller: &Caller, pause: &Pause) -> Error {
    Error::Busy {
        registry: session.registry.clone(),
        why: pause.why.clone(),
        has_login: caller.has_login(),
        pause_s: pause.left().as_secs() + 1,
    }
}
