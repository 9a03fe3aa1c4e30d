//! Responses, the proxy's own answers, and the silence of a request.

use std::borrow::Cow;
use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use http_body_util::{BodyExt as _, Full};
use tokio::time::{Instant, sleep_until};

use crate::memory::Account;

/// How much longer than its requests a connection lives, so that their errors reach the client.
const GRACE: Duration = Duration::from_secs(1);

pub(crate) type Body = Pin<Box<dyn hyper::body::Body<Data = Bytes, Error = Failure>>>;
pub(crate) type Response = http::Response<Body>;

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
