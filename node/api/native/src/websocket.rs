//! The server's handshake of a WebSocket (RFC 6455). The frames are those of `swarm_net`.

use http::{HeaderMap, header};
pub use swarm_net::websocket::{BINARY, CLOSE, Decoder, Event, PONG, frame};
use swarm_net::websocket::{DATA_MAX, accept_key};

const _: () = assert!(DATA_MAX <= swarm_runtime::chunk::DATA_MAX, "an event fits a chunk");

/// Whether the comma-separated list in the header `name` contains `wanted`.
pub fn lists(headers: &HeaderMap, name: &str, wanted: &str) -> bool {
    let values = headers.get_all(name).iter().filter_map(|it| it.to_str().ok());
    values.flat_map(|it| it.split(',')).any(|it| it.trim().eq_ignore_ascii_case(wanted))
}

/// The value of `Sec-WebSocket-Accept` for a request.
///
/// # Errors
/// When the request lacks a part of the handshake.
pub fn proof(headers: &HeaderMap) -> Result<String, &'static str> {
    let key = headers
        .get(header::SEC_WEBSOCKET_KEY)
        .filter(|_| lists(headers, "sec-websocket-version", "13"));
    let key = key.ok_or("a WebSocket request needs a key and version 13")?;
    Ok(accept_key(key.as_bytes()))
}
