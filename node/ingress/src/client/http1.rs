//! A client's connection with HTTP/1, and the tunnel that may follow on it.

use std::convert::Infallible;
use std::pin::pin;
use std::rc::Rc;

use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

use crate::body::Received;
use crate::memory::{BUFFER_BYTES, Expiry, FAREWELL};
use crate::request::{self, Peer};

pub(super) async fn serve(
    peer: &Rc<Peer>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) {
    let service = service_fn(|request: http::Request<Incoming>| {
        let responding = Box::pin(request::respond(peer.clone(), request.map(Received::Http1)));
        async move { Ok::<_, Infallible>(responding.await) }
    });
    let connection = Builder::new()
        .max_buf_size(BUFFER_BYTES)
        .max_header_size(BUFFER_BYTES)
        .header_read_timeout(None)
        .title_case_headers(true)
        .serve_connection(TokioIo::new(stream), service);
    let (mut connection, mut expired) =
        (pin!(connection.with_upgrades()), pin!(peer.account.expired()));
    tokio::select! {
        biased;
        expiry = &mut expired => if expiry == Expiry::Silent {
            connection.as_mut().graceful_shutdown();
            drop(timeout(FAREWELL, connection).await);
        },
        ended = &mut connection => if let (Ok(()), Some(tunnel)) = (ended, peer.tunnel.take()) {
            tokio::select! { () = tunnel => {}, _ = expired => {} }
        },
    }
}
