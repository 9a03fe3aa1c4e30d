//! A client's connection, from its first byte to its end. `request/` has what happens to each request.

mod lingering;
mod preamble;

use std::convert::Infallible;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use self::preamble::{Opened, Stream};
use crate::memory::{Account, BUFFER_BYTES, CONNECTION_BYTES, Expiry, TLS_BYTES, WINDOW_BYTES};
use crate::request::{self, Peer, STREAMS_MAX};
use crate::scope::Scope;
use crate::site::Site;
use crate::url::Scheme;

/// How long a silent connection gets to say goodbye.
const FAREWELL: Duration = Duration::from_secs(1);
/// The numbers of streams that a client may reset before they are accepted, and that it may make the server reset
/// (CVE-2023-44487, CVE-2025-8671). A browser cancels all its streams at once when its user leaves a page.
const RESETS_PENDING_MAX: usize = STREAMS_MAX as usize;
const RESETS_CAUSED_MAX: usize = 2 * STREAMS_MAX as usize;

/// The work for a new connection; `None` if there is no memory for it.
pub(crate) fn admit(
    site: &Rc<Site>,
    stream: TcpStream,
    peer: IpAddr,
    scheme: Scheme,
) -> Option<impl Future<Output = ()> + use<>> {
    let timeouts = site.table().settings.timeouts;
    let bytes = CONNECTION_BYTES + if scheme == Scheme::Https { TLS_BYTES } else { 0 };
    let deadline = Instant::now() + Duration::from_millis(timeouts.first_head_ms);
    let (site, peer) = (site.clone(), peer.to_canonical());
    let account =
        site.memory.admit(peer, bytes, deadline, Duration::from_millis(timeouts.idle_ms))?;
    Some(async move {
        let opening = Box::pin(preamble::open(&site, &account, stream, peer, scheme));
        let opened = tokio::select! {
            opened = opening => opened,
            _ = account.expired() => return,
        };
        let Ok(Some(Opened { stream, address, local, certificate, is_http2 })) = opened else {
            return;
        };
        let scope = Scope::default();
        let peer =
            Rc::new(Peer::new(site, account, (address, local), certificate, scope.spawner()));
        match stream {
            Stream::Plain(stream) => serve(&peer, stream, is_http2).await,
            Stream::Tls(stream) => serve(&peer, stream, is_http2).await,
        }
    })
}

async fn serve(
    peer: &Rc<Peer>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    is_http2: bool,
) {
    let (stream, shared) = (TokioIo::new(stream), peer.clone());
    let service = service_fn(move |request: http::Request<Incoming>| {
        let peer = shared.clone();
        async move { Ok::<_, Infallible>(Box::pin(request::respond(peer, request)).await) }
    });
    if is_http2 {
        let connection = http2::Builder::new(peer.spawner.clone())
            .max_concurrent_streams(STREAMS_MAX)
            .max_pending_accept_reset_streams(RESETS_PENDING_MAX)
            .max_local_error_reset_streams(RESETS_CAUSED_MAX)
            .max_header_list_size(u32::try_from(BUFFER_BYTES).expect("is small"))
            .max_send_buf_size(BUFFER_BYTES)
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(4 * WINDOW_BYTES)
            .serve_connection(stream, service);
        let mut connection = Box::pin(connection);
        let serving = supervise(&peer.account, connection.as_mut(), |it| it.graceful_shutdown());
        if peer.site.draining.run_until_cancelled(serving).await.is_none() {
            connection.as_mut().graceful_shutdown();
            supervise(&peer.account, connection.as_mut(), |_| ()).await;
        }
    } else {
        let connection = http1::Builder::new()
            .max_buf_size(BUFFER_BYTES)
            .max_header_size(BUFFER_BYTES)
            .header_read_timeout(None)
            .title_case_headers(true)
            .serve_connection(stream, service);
        let mut connection = Box::pin(connection.with_upgrades());
        if supervise(&peer.account, connection.as_mut(), |it| it.graceful_shutdown()).await
            && let Some(tunnel) = peer.tunnel.take()
        {
            tokio::select! {
                () = tunnel => {}
                _ = peer.account.expired() => {}
            }
        }
    }
}

/// Runs a connection until it ends or expires, and tells whether it has ended well.
async fn supervise<C: Future<Output = hyper::Result<()>>>(
    account: &Account,
    mut connection: Pin<&mut C>,
    shut_down: impl FnOnce(Pin<&mut C>),
) -> bool {
    let expiry = tokio::select! {
        biased;
        expiry = pin!(account.expired()) => expiry,
        ended = connection.as_mut() => return ended.is_ok(),
    };
    if expiry == Expiry::Silent {
        shut_down(connection.as_mut());
        let closing = timeout(FAREWELL, connection);
        drop(closing.await);
    }
    false
}
