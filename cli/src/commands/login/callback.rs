//! Receives the browser that the identity provider sends back to this machine (RFC 8252).

use futures::StreamExt as _;
use swarm_model::percent::decode_query;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::exit::Failure;

/// Browsers open connections in advance, and may leave them idle.
const CONNECTIONS_MAX: usize = 32;
const HEAD_MAX: u64 = 64 << 10;

/// Waits for the request with `state`, and returns its code.
pub(super) async fn code(listener: &TcpListener, state: &str) -> Result<String, Failure> {
    let clients = futures::stream::poll_fn(|context| listener.poll_accept(context).map(Result::ok));
    let answers =
        clients.map(|(client, _)| answer(client, state)).buffer_unordered(CONNECTIONS_MAX);
    let first = answers.filter_map(std::future::ready).next().await;
    first.unwrap_or_else(|| {
        Err(Failure::failed("cannot accept the browser's connection: use --device"))
    })
}

async fn answer(mut client: TcpStream, state: &str) -> Option<Result<String, Failure>> {
    let mut lines = BufReader::new((&mut client).take(HEAD_MAX)).lines();
    let first = lines.next_line().await.ok()??;
    while !lines.next_line().await.ok()??.is_empty() {}
    let query = first
        .strip_prefix("GET /callback?")
        .and_then(|it| it.split(' ').next())
        .unwrap_or_default();
    let field = |name: &str| {
        query.split('&').find_map(|it| it.strip_prefix(name)?.strip_prefix('=')).map(decode_query)
    };
    let is_own = field("state").as_deref() == Some(state);
    let (status, text) = match is_own {
        true => ("200 OK", "You can close this page. The terminal shows the result."),
        false => ("404 Not Found", "This page does not belong to the current login."),
    };
    let page = format!("HTTP/1.0 {status}\r\nContent-Type: text/plain\r\n\r\n{text}\n");
    // The login does not depend on the page.
    client.write_all(page.as_bytes()).await.ok();
    let why = field("error_description").or_else(|| field("error")).unwrap_or_default();
    let refused = || Failure::failed(format!("the identity provider refuses the login: {why}"));
    is_own.then(|| field("code").ok_or_else(refused))
}
