//! One HTTP request and its response.
//!
//! The future that waits for the response also drives the connection. Dropping the future cancels the request and
//! closes the connection. A connection whose response was read completely serves further requests.

use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt as _};
use http::header::{HOST, USER_AGENT};
use http::request::Builder;
use http::{Method, Request, Response, Uri};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Body as _, Incoming};
use tokio::time::timeout;

use crate::address::Address;
use crate::dial::late;
use crate::pool::{Connection, Pool, Sending};
use crate::route::Route;

/// Limits for reading a body that is not needed. Beyond them, a new connection is cheaper.
const DISCARDED_MAX: u64 = 64 << 10;
const DISCARD_WITHIN: Duration = Duration::from_millis(250);

/// Creates the body of a request, once for each attempt.
pub type Content<'a> = &'a (dyn Fn() -> Sending + Send + Sync);

/// An empty body.
pub fn nothing() -> Sending {
    whole(Bytes::new())
}

/// A body that is in memory.
pub fn whole(bytes: impl Into<Bytes>) -> Sending {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

/// The body of a response, read as a stream.
pub struct Body {
    incoming: Incoming,
    /// `None` once the body has ended.
    connection: Option<Connection>,
    pool: Pool,
    patience: Duration,
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Body")
    }
}

/// Extracts the underlying system message from the wrappers of hyper and rustls.
pub(crate) fn innermost(error: &(dyn std::error::Error + 'static)) -> String {
    let mut error = error;
    while let Some(inner) = error.source() {
        error = inner;
    }
    error.to_string()
}

/// Sends a request along `route`. `within` is the time limit for the head of the response, and `patience` is the
/// time limit for each part of its body.
pub async fn exchange(
    route: Route<'_>,
    pool: &Pool,
    (mut head, content): (Request<()>, Content<'_>),
    (within, patience): (Duration, Duration),
) -> io::Result<Response<Body>> {
    route.address(&mut head)?;
    let request = || head.clone().map(|()| content());
    let with_body = |answer: Response<Incoming>, connection| {
        let (connection, pool) = (Some(connection), pool.clone());
        let mut answer = answer.map(|incoming| Body { incoming, connection, pool, patience });
        answer.body_mut().release_if_read();
        answer
    };
    let work = async {
        // A server may close an idle connection at any moment. All requests of this client can be repeated.
        if let Some(mut idle) = pool.take(route.to).await {
            let answer = idle.send(request()).await;
            if let Ok(answer) = answer {
                return Ok(with_body(answer, idle));
            }
        }
        let stream = route.connect(patience).await?;
        let mut connection = Connection::open(route.to.clone(), stream).await?;
        let answer = connection.send(request()).await;
        let answer = answer.map_err(|error| io::Error::other(innermost(&error)))?;
        Ok(with_body(answer, connection))
    };
    timeout(within, Box::pin(work)).await.map_err(|_late| late(within))?
}

impl Body {
    /// The next part; `None` at the end.
    pub(crate) async fn next(&mut self) -> io::Result<Option<Bytes>> {
        while let Some(connection) = &mut self.connection {
            let frame = timeout(self.patience, connection.during(self.incoming.frame())).await;
            match frame.map_err(|_late| late(self.patience))? {
                None => self.release(),
                Some(Err(error)) => return Err(io::Error::other(innermost(&error))),
                Some(Ok(frame)) => {
                    self.release_if_read();
                    // A frame without data holds the trailers, which are ignored.
                    if let Ok(data) = frame.into_data() {
                        return Ok(Some(data));
                    }
                }
            }
        }
        Ok(None)
    }

    /// A reader that knows the length does not ask for the end.
    fn release_if_read(&mut self) {
        if self.incoming.is_end_stream() {
            self.release();
        }
    }

    fn release(&mut self) {
        if let Some(connection) = self.connection.take() {
            self.pool.put(connection);
        }
    }

    /// Skips a short body, so that its connection can be used again.
    pub async fn discard(mut self) {
        drop(timeout(DISCARD_WITHIN, self.whole(DISCARDED_MAX)).await);
    }

    /// The body as a stream.
    pub fn into_chunks(self) -> BoxStream<'static, io::Result<Bytes>> {
        let next =
            |mut body: Self| async { body.next().await.transpose().map(|part| (part, body)) };
        stream::unfold(self, next).boxed()
    }

    /// The whole body. Fails if the body is longer than `most` bytes.
    pub async fn whole(&mut self, most: u64) -> io::Result<Vec<u8>> {
        let mut whole = Vec::new();
        while let Some(part) = self.next().await? {
            whole.extend_from_slice(&part);
            if whole.len() as u64 > most {
                return Err(io::Error::other(format!("the answer is longer than {most} bytes")));
            }
        }
        Ok(whole)
    }
}

/// Starts a request for `url`, which is on `server`.
pub fn request(method: &Method, server: &Address, url: &Uri) -> Builder {
    let path = url.path_and_query().map_or("/", |path| path.as_str());
    let request = Request::builder().method(method).uri(path);
    request.header(HOST, server.authority()).header(USER_AGENT, "swarm")
}
