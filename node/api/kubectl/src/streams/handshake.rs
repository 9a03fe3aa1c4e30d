//! Agrees on a protocol with the client, and upgrades its connection.

use futures::future::BoxFuture;
use http::{Response, StatusCode, header};
use http_body_util::{BodyExt as _, Empty};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use swarm_native::websocket::{lists, proof};

use super::link::{self, Reader, Transport};
use crate::call::Call;
use crate::reply::{Error, Reply};

/// A transport, and the name of a protocol on it. The empty name is for clients that name no protocol.
pub(super) type Protocol = (Transport, &'static str);

/// The value of `Upgrade` for a transport, and the name of the header that lists the protocols for that transport.
fn names(transport: Transport) -> (&'static str, &'static str) {
    match transport {
        Transport::WebSocket => ("websocket", "sec-websocket-protocol"),
        Transport::Spdy => ("SPDY/3.1", "x-stream-protocol-version"),
    }
}

/// The first of the `known` protocols that the client offers.
///
/// # Errors
/// When the client offers none of these protocols.
pub(super) fn choose(call: &Call, known: &[Protocol]) -> Result<Protocol, Error> {
    let headers = &call.head.headers;
    let is_offered = |(transport, protocol): &Protocol| {
        let (upgrade, header) = names(*transport);
        let is_default = protocol.is_empty() && !headers.contains_key(header);
        lists(headers, "upgrade", upgrade) && (is_default || lists(headers, header, protocol))
    };
    known.iter().copied().find(is_offered).ok_or_else(|| {
        let named = known.iter().filter(|it| !it.1.is_empty());
        let all: Vec<_> = named.map(|it| format!("{} over {}", it.1, names(it.0).0)).collect();
        Error::bad(format!("the request has to upgrade to one of: {}", all.join(", ")))
    })
}

/// Responds with 101, and then runs `session` on the connection until the session ends or the node closes its port
/// for kubectl.
///
/// # Errors
/// When the request lacks a part of the handshake.
pub(super) fn accept(
    call: &Call,
    (transport, protocol): Protocol,
    session: impl FnOnce(&mut Reader) -> BoxFuture<'_, ()> + Send + 'static,
) -> Result<Reply, Error> {
    let (headers, (upgrade, header)) = (&call.head.headers, names(transport));
    let mut reply = Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, upgrade);
    if !protocol.is_empty() {
        reply = reply.header(header, protocol);
    }
    if transport == Transport::WebSocket {
        let proof = proof(headers).map_err(Error::bad)?;
        reply = reply.header(header::SEC_WEBSOCKET_ACCEPT, proof);
    }
    let upgraded = call.head.extensions.get::<OnUpgrade>().cloned();
    let upgraded = upgraded.ok_or_else(|| Error::bad("only HTTP/1.1 can be upgraded"))?;
    let serve = async move {
        if let Ok(io) = upgraded.await {
            link::serve(TokioIo::new(io), transport, session).await;
        }
    };
    call.node.0.spawn_session("kubectl stream", serve);
    reply.body(Empty::new().map_err(|never| match never {}).boxed_unsync()).map_err(Error::internal)
}
