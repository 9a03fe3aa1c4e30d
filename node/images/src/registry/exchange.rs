//! One HTTP request and its response, on a dedicated connection.
//!
//! The future that waits for the response also drives the connection. Dropping the future cancels the request and
//! closes the connection.

use std::fmt;
use std::future::Future;
use std::io;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, Either, FutureExt as _, select};
use futures::stream::{self, StreamExt as _};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::time::timeout;

use super::route::{Route, Stream};
use crate::pull::Chunks;

/// The body of a request.
pub(super) type Sending = UnsyncBoxBody<Bytes, io::Error>;
/// Drives a connection; `None` when it is closed.
type Driver = Option<BoxFuture<'static, ()>>;

/// The body of a response, read as a stream.
pub(crate) struct Body {
    incoming: Incoming,
    driver: Driver,
    patience: Duration,
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Body")
    }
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

async fn open(stream: Box<dyn Stream>) -> io::Result<(SendRequest<Sending>, Driver)> {
    let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    // The connection's own result can be dropped, because the request fails with the same error.
    Ok((sender, Some(connection.map(drop).boxed())))
}

/// Extracts the underlying system message from the wrappers of hyper and rustls.
pub(super) fn innermost(error: &(dyn std::error::Error + 'static)) -> String {
    let mut error = error;
    while let Some(inner) = error.source() {
        error = inner;
    }
    error.to_string()
}

/// Sends `request` along `route`. `within` is the time limit for the head of the response, and `patience` is the
/// time limit for each part of its body.
pub(super) async fn exchange(
    route: Route<'_>,
    mut request: Request<Sending>,
    (within, patience): (Duration, Duration),
) -> io::Result<Response<Body>> {
    let work = async {
        route.address(&mut request)?;
        let (mut sender, mut driver) = open(route.connect(patience).await?).await?;
        let answer = drive(&mut driver, sender.send_request(request)).await;
        let answer = answer.map_err(|error| io::Error::other(innermost(&error)))?;
        Ok(answer.map(|incoming| Body { incoming, driver, patience }))
    };
    timeout(within, work).await.map_err(|_late| late(within))?
}

pub(super) fn late(time: Duration) -> io::Error {
    let text = format!("no answer within {} s", time.as_secs_f32());
    io::Error::new(io::ErrorKind::TimedOut, text)
}

impl Body {
    /// The next part; `None` at the end.
    pub(crate) async fn next(&mut self) -> io::Result<Option<Bytes>> {
        loop {
            let frame = timeout(self.patience, drive(&mut self.driver, self.incoming.frame()));
            match frame.await.map_err(|_late| late(self.patience))? {
                None => return Ok(None),
                Some(Err(error)) => return Err(io::Error::other(innermost(&error))),
                Some(Ok(frame)) => {
                    // A frame without data holds the trailers, which are ignored.
                    if let Ok(data) = frame.into_data() {
                        return Ok(Some(data));
                    }
                }
            }
        }
    }

    /// The body as a stream.
    pub(crate) fn into_chunks(self) -> Chunks {
        let next =
            |mut body: Self| async { body.next().await.transpose().map(|part| (part, body)) };
        stream::unfold(self, next).boxed()
    }

    /// The whole body. Fails if the body is longer than `most` bytes.
    pub(super) async fn whole(&mut self, most: u64) -> io::Result<Vec<u8>> {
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
