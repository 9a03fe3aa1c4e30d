//! Open connections that wait for their next request.
//!
//! No task watches an idle connection. The next request finds out whether the server has closed it.

use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, Either, FutureExt as _, select};
use http::{Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::time::{Instant, timeout};

use crate::address::Address;
use crate::route::Stream;

/// Maximum number of idle connections.
const IDLE_MAX: usize = 12;
/// How long an idle connection is used again. Routers forget idle connections without telling either end.
const IDLE_TIME: Duration = Duration::from_secs(15);
/// Time limit for an idle connection to become ready. That takes no round trip.
const READY_WITHIN: Duration = Duration::from_millis(100);

/// The body of a request.
pub(crate) type Sending = UnsyncBoxBody<Bytes, io::Error>;
/// Drives a connection; `None` when it is closed.
type Driver = Option<BoxFuture<'static, ()>>;

/// An HTTP connection. It makes progress only while one of its methods is awaited.
pub(crate) struct Connection {
    to: Address,
    sender: SendRequest<Sending>,
    driver: Driver,
}

async fn drive<T>(driver: &mut Driver, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    if let Some(running) = driver {
        if let Either::Left((done, _running)) = select(&mut work, running).await {
            return done;
        }
        *driver = None;
    }
    work.await
}

impl Connection {
    /// Starts HTTP on a stream that leads to the server `to`.
    pub(crate) async fn open(to: Address, stream: Box<dyn Stream>) -> io::Result<Self> {
        let opened = handshake(TokioIo::new(stream)).await;
        let (sender, connection) = opened.map_err(io::Error::other)?;
        // The connection's own result can be dropped, because the request fails with the same error.
        Ok(Self { to, sender, driver: Some(connection.map(drop).boxed()) })
    }

    /// Sends a request, and waits for the head of the response.
    pub(crate) async fn send(
        &mut self,
        request: Request<Sending>,
    ) -> hyper::Result<Response<Incoming>> {
        drive(&mut self.driver, self.sender.send_request(request)).await
    }

    /// Drives the connection until `work` is done.
    pub(crate) async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        drive(&mut self.driver, work).await
    }
}

/// The idle connections, the newest one last. Clones share the connections.
#[derive(Clone, Default)]
#[expect(missing_debug_implementations, reason = "holds futures")]
pub struct Pool(Arc<Mutex<Vec<(Instant, Connection)>>>);

impl Pool {
    fn idle(&self) -> MutexGuard<'_, Vec<(Instant, Connection)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes the connections that have been idle for too long.
    pub fn close_old(&self) {
        self.idle().retain(|(since, _connection)| since.elapsed() < IDLE_TIME);
    }

    /// Keeps a connection whose response was read completely.
    pub(crate) fn put(&self, connection: Connection) {
        if connection.driver.is_none() {
            return;
        }
        let mut idle = self.idle();
        if idle.len() >= IDLE_MAX {
            idle.remove(0);
        }
        idle.push((Instant::now(), connection));
    }

    /// An idle connection to the server `to`.
    pub(crate) async fn take(&self, to: &Address) -> Option<Connection> {
        self.close_old();
        loop {
            let mut connection = self.newest(to)?;
            let ready = drive(&mut connection.driver, connection.sender.ready());
            let ready = timeout(READY_WITHIN, ready).await;
            if matches!(ready, Ok(Ok(()))) {
                return Some(connection);
            }
        }
    }

    fn newest(&self, to: &Address) -> Option<Connection> {
        let mut idle = self.idle();
        let at = idle.iter().rposition(|(_since, connection)| connection.to == *to)?;
        Some(idle.remove(at).1)
    }
}
