//! Gives the connection of a request to a session. After the 101 response, it no longer carries HTTP.

use axum::response::{IntoResponse as _, Response};
use http::request::Parts;
use http::{HeaderValue, StatusCode, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;

use super::session::Session;
use crate::errors::ApiError;
use crate::serving::request::Payload;
use crate::websocket;

/// The protocol of the upgraded connection.
pub const PROTOCOL: &str = "swarm-chunks";

/// Accepts a request to upgrade the connection. The result makes the response.
pub(crate) fn upgrading(
    request: &mut Payload,
) -> Result<impl FnOnce(Session) -> Response + use<>, ApiError> {
    let asked = request.head.headers.get(header::UPGRADE).is_some_and(|it| it == PROTOCOL);
    let upgrade = request.head.extensions.remove::<OnUpgrade>().filter(|_upgrade| asked);
    let upgrade = upgrade.ok_or_else(|| {
        let needs = format!("Connection: Upgrade and Upgrade: {PROTOCOL}");
        ApiError::invalid(format!("the request needs the headers {needs}"))
    })?;
    Ok(|session| switch(session, upgrade, None))
}

/// Like [`upgrading`], for a WebSocket.
pub(super) fn to_websocket(
    head: &mut Parts,
) -> Result<impl FnOnce(Session) -> Response + use<>, ApiError> {
    let proof = websocket::proof(&head.headers).map_err(ApiError::invalid)?;
    let asked = websocket::lists(&head.headers, "upgrade", "websocket")
        && websocket::lists(&head.headers, "sec-websocket-protocol", PROTOCOL);
    let upgrade =
        head.extensions.remove::<OnUpgrade>().filter(|_upgrade| asked).ok_or_else(|| {
            ApiError::invalid(format!("this route needs a WebSocket with the protocol {PROTOCOL}"))
        })?;
    Ok(|session| switch(session, upgrade, Some(proof.try_into().expect("base64 is ASCII"))))
}

/// `proof` is the value of `Sec-WebSocket-Accept`, if the client speaks WebSocket.
fn switch(session: Session, upgrade: OnUpgrade, proof: Option<HeaderValue>) -> Response {
    let client = async {
        let left = |error: &hyper::Error| tracing::debug!(%error, "a client disconnected before the upgrade");
        let parts = upgrade.await.inspect_err(left).ok()?.downcast::<TokioIo<UnixStream>>();
        let parts =
            parts.inspect_err(|_| tracing::warn!("an API connection is not a socket")).ok()?;
        Some((parts.io.into_inner(), parts.read_buf))
    };
    session.serve(Box::pin(client), proof.is_some());
    let mut response = StatusCode::SWITCHING_PROTOCOLS.into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static(PROTOCOL));
    if let Some(proof) = proof {
        headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
        headers.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(PROTOCOL));
        headers.insert(header::SEC_WEBSOCKET_ACCEPT, proof);
    }
    response
}
