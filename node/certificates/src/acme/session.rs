//! The requests of one step: their way to the CA, and what their errors mean.
//!
//! `instant-acme` requests every URL that an answer names, and drops the headers of errors. So this transport
//! keeps to the directory's server, and remembers the status and `Retry-After` of the last answer.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::RETRY_AFTER;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use instant_acme::{AccountBuilder, BodyWrapper, BytesResponse, Error, HttpClient};
use swarm_model::units::Timestamp;
use swarm_web::{Web, WebAnswer, WebUrl};

use crate::problem::{Problem, quoted};
use crate::schedule::WAIT_MAX;

/// The time and the size of one answer.
const LIMITS: (Duration, usize) = (Duration::from_secs(30), 256 << 10);

#[derive(Clone)]
pub(super) struct Session {
    web: Arc<Web>,
    pub(super) directory: String,
    pub(super) now: Timestamp,
    last: Arc<Mutex<Last>>,
}

/// What the last answer has said.
#[derive(Clone, Copy, Default)]
pub(super) struct Last {
    /// `None` if there was no answer.
    pub(super) status: Option<u16>,
    pub(super) retry_after: Option<Duration>,
}

impl Session {
    pub(super) fn new(web: &Arc<Web>, directory: &str, now: Timestamp) -> Self {
        Self { web: web.clone(), directory: directory.to_owned(), now, last: Arc::default() }
    }

    pub(super) fn builder(&self) -> AccountBuilder {
        instant_acme::Account::builder_with_http(Box::new(self.clone()))
    }

    pub(super) fn last(&self) -> Last {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn remember(&self, last: Last) {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = last;
    }

    /// The end of a pause, which the CA's last answer may make longer.
    pub(super) fn after(&self, pause: Duration) -> Timestamp {
        self.now.after(pause.max(self.last().retry_after.unwrap_or_default()))
    }

    pub(super) fn allows(&self, url: &str) -> bool {
        server(url).is_some_and(|it| Some(it) == server(&self.directory))
    }

    pub(super) async fn send(
        &self,
        method: &str,
        url: &str,
        body: Bytes,
    ) -> Result<WebAnswer, Error> {
        self.remember(Last::default());
        if !self.allows(url) {
            return Err(Error::Other(
                "it names a URL on another server than its directory's".into(),
            ));
        }
        let content = [("content-type".to_owned(), "application/jose+json".to_owned())];
        let headers = if body.is_empty() { &[][..] } else { &content };
        let answer = self.web.send(method, url, headers, body, LIMITS).await.map_err(other)?;

        let until_date = || {
            let date = httpdate::parse_http_date(answer.headers.get(RETRY_AFTER)?.to_str().ok()?);
            date.ok()?.duration_since(UNIX_EPOCH + self.now.since(Timestamp::default())).ok()
        };
        let retry_after = answer.retry_after.or_else(until_date).map(|it| it.min(WAIT_MAX));
        self.remember(Last { status: Some(answer.status), retry_after });
        Ok(answer)
    }

    /// What the failure of the last request means.
    pub(super) fn problem(&self, error: Error) -> Problem {
        match (error, self.last().status) {
            (Error::Api(problem), Some(..500)) => explain(&problem),
            (Error::Api(problem), _) => match explain(&problem) {
                limited @ Problem::RateLimited(_) => limited,
                _fault => Problem::Unavailable(detail(&problem)),
            },
            (_, Some(429)) => Problem::RateLimited("it answers 429".to_owned()),
            (_, Some(status @ 300..)) => Problem::Unavailable(format!("it answers {status}")),
            (error, Some(_)) => Problem::Refused(quoted(error)),
            (error, None) => Problem::Unavailable(quoted(error)),
        }
    }
}

impl HttpClient for Session {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let session = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let url = head.uri.to_string();
            let answer = session.send(head.method.as_str(), &url, body.to_bytes()).await?;
            let response = Response::builder().status(answer.status);
            let mut response = response.body(Full::new(answer.body))?;
            *response.headers_mut() = answer.headers;
            Ok(response.into())
        })
    }
}

fn server(url: &str) -> Option<(String, String, u16)> {
    let WebUrl { scheme, host, port, .. } = WebUrl::parse(url).ok()?;
    let port = port.unwrap_or(if scheme == "https" { 443 } else { 80 });
    Some((scheme, host.to_ascii_lowercase(), port))
}

pub(super) fn other(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Other(Box::new(error))
}

/// The last word of the problem's type (RFC 8555, 6.7).
pub(super) fn kind(problem: &instant_acme::Problem) -> &str {
    problem.r#type.as_deref().and_then(|it| it.rsplit(':').next()).unwrap_or_default()
}

pub(super) fn detail(problem: &instant_acme::Problem) -> String {
    quoted(problem.detail.as_deref().unwrap_or(kind(problem)))
}

pub(super) fn explain(problem: &instant_acme::Problem) -> Problem {
    let variant = match kind(problem) {
        "rateLimited" => Problem::RateLimited,
        "dns" => Problem::WrongName,
        "connection" => Problem::PortUnreachable,
        "caa" => Problem::Forbidden,
        "accountDoesNotExist" | "externalAccountRequired" => Problem::Account,
        // The first two are the answers to a request that was sent twice.
        "badNonce" | "orderNotReady" | "serverInternal" => Problem::Unavailable,
        _other => Problem::Refused,
    };
    variant(detail(problem))
}
