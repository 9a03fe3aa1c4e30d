//! Serves the API on a TCP port, with mutual TLS.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use swarm_native::Native;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_rustls::server::TlsStream;

use super::gate::Gate;
use crate::connection_lease::Lease;
use crate::reply::Reply;
use crate::routes;

/// Maximum number of connections. Further connections wait in the listen backlog.
const CONNECTIONS_MAX: usize = 256;
/// Time limit for the TLS handshake, including the response to a client that is refused.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// Time limit for the head of the next request.
const IDLE: Duration = Duration::from_secs(120);
/// Pause after a failed `accept`, for example when the system has no free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Serves clients. Dropping the future closes the port and all its connections.
pub(super) async fn serve(
    listener: TcpListener,
    gate: Gate,
    native: Native,
    write_lock: Arc<Semaphore>,
) {
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some(()) = connections.next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, _peer)) => connections.push(connection(stream, &gate, &native, &write_lock).boxed()),
                Err(_exhausted) => sleep(ACCEPT_PAUSE).await,
            },
        }
    }
}

async fn connection(stream: TcpStream, gate: &Gate, native: &Native, write_lock: &Arc<Semaphore>) {
    stream.set_nodelay(true).ok();
    let stream = match timeout(HANDSHAKE, gate.admit(stream).boxed()).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => {
            return tracing::debug!(%error, "a kubectl client was not admitted");
        }
        Err(_elapsed) => return,
    };
    let (lease, returned) = Lease::new();
    if let Err(error) = requests(stream, lease, native.clone(), write_lock.clone()).await {
        tracing::debug!(%error, "a connection to a kubectl client failed");
    }
    // After an HTTP upgrade, the connection continues in a separate task. Wait for that task, so that the
    // connection still counts towards `CONNECTIONS_MAX`.
    returned.await;
}

fn requests(
    stream: TlsStream<TcpStream>,
    lease: Lease,
    native: Native,
    write_lock: Arc<Semaphore>,
) -> BoxFuture<'static, hyper::Result<()>> {
    let answer = move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(lease.clone());
        routes::answer(native.clone(), write_lock.clone(), request)
            .map(Ok::<Reply, Infallible>)
            .boxed()
    };
    let mut server = http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(IDLE);
    server.serve_connection(TokioIo::new(stream), service_fn(answer)).with_upgrades().boxed()
}
