//! Bodies in both directions, the proxy's own answers, and the silence of a request.

use std::borrow::Cow;
use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes};
use http::StatusCode;
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Frame, Incoming, SizeHint};
use tokio::time::{Instant, sleep_until};

use crate::http2::Inbox;
use crate::memory::{Account, Charge};

/// How much longer than its requests a connection lives, so that their errors reach the client.
const GRACE: Duration = Duration::from_secs(1);

pub(crate) type Body = Pin<Box<dyn hyper::body::Body<Data = Bytes, Error = Failure>>>;
pub(crate) type Response = http::Response<Body>;

/// The body of a client's request or of a task's response.
pub(crate) enum Received {
    Http1(Incoming),
    Http2(Inbox),
}

impl hyper::body::Body for Received {
    type Data = Bytes;
    type Error = Box<dyn std::error::Error>;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        match self.get_mut() {
            Self::Http1(body) => Pin::new(body).poll_frame(context).map_err(Into::into),
            Self::Http2(body) => body.poll_frame(context).map_err(Into::into),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Http1(body) => body.is_end_stream(),
            Self::Http2(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Http1(body) => body.size_hint(),
            Self::Http2(body) => body.size_hint(),
        }
    }
}

/// Bytes on their way to a socket. Those of a response keep its connection from counting as idle.
#[derive(Default)]
pub(crate) struct Part {
    pub(crate) bytes: Bytes,
    pub(crate) charge: Option<Rc<Charge>>,
}

impl Part {
    pub(crate) fn split_to(&mut self, length: usize) -> Self {
        Self { bytes: self.bytes.split_to(length), charge: self.charge.clone() }
    }
}

impl From<Bytes> for Part {
    fn from(bytes: Bytes) -> Self {
        Self { bytes, charge: None }
    }
}

impl Buf for Part {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, length: usize) {
        self.bytes.advance(length);
    }
}

/// Why a request gets no response from a task, or only a part of it.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{text}")]
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    /// What the client reads.
    pub(crate) text: &'static str,
    /// What only the access log gets.
    pub(crate) detail: Option<String>,
}

impl Failure {
    pub(crate) const fn new(status: StatusCode, text: &'static str) -> Self {
        Self { status, text, detail: None }
    }

    pub(crate) const fn bad_request(text: &'static str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    pub(crate) fn because(self, cause: &(dyn std::error::Error + 'static)) -> Self {
        let causes = std::iter::successors(Some(cause), |cause| cause.source());
        Self { detail: Some(Vec::from_iter(causes.map(ToString::to_string)).join(": ")), ..self }
    }

    pub(crate) fn reason(&self) -> Cow<'static, str> {
        let text = self.text;
        self.detail.as_ref().map_or(text.into(), |detail| format!("{text}: {detail}").into())
    }
}

/// A response that the proxy makes.
pub(crate) fn answer(status: StatusCode, content: impl Into<Bytes>) -> Response {
    let body: Body = Box::pin(Full::new(content.into()).map_err(|never| match never {}));
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response
}

/// When a byte of a request or its response has last moved.
#[derive(Debug)]
pub(crate) struct Progress {
    account: Rc<Account>,
    last: Cell<Instant>,
    limit: Cell<Duration>,
}

impl Progress {
    pub(crate) fn new(account: Rc<Account>, now: Instant, limit: Duration) -> Rc<Self> {
        account.extend(now + limit + GRACE);
        Rc::new(Self { account, last: now.into(), limit: limit.into() })
    }

    pub(crate) fn advance(&self) {
        self.last.set(Instant::now());
        self.account.extend(self.last.get() + self.limit.get() + GRACE);
    }

    /// Sets how long the request may be silent from now on.
    pub(crate) fn allow(&self, limit: Duration) {
        self.limit.set(limit);
        self.advance();
    }

    /// Waits until the request has been silent for too long. Cancel safe.
    pub(crate) async fn stalled(&self) {
        loop {
            let seen = self.last.get();
            sleep_until(seen + self.limit.get()).await;
            if self.last.get() == seen {
                return;
            }
        }
    }
}
