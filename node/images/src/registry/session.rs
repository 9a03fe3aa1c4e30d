//! Sends requests about one repository to one registry server. Handles redirects, and retries if the server is
//! overloaded. `authorize` answers the server's challenges.
//!
//! A login belongs to the session's own server. Every other server is asked anonymously.

use std::sync::Arc;
use std::time::Duration;

use http::header::{AUTHORIZATION, LOCATION};
use http::request::Builder;
use http::{HeaderName, Method, Response, StatusCode, Uri};
use swarm_model::percent;
use swarm_web::address::Address;
use swarm_web::exchange::{Body, Content, nothing, request};
use tokio::time::sleep;

use super::caller::Caller;
use super::challenge::Challenge;
use super::client::Client;
use super::credentials::Credentials;
use super::logins::Logins;
use super::pauses::{Limit, retry_after};
use super::refusal;
use super::tokens::Grant;
use crate::Error;

/// Maximum number of redirects.
const REDIRECTS_MAX: u32 = 5;

/// How long a request waits for a server that is overloaded or limits requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Retries {
    /// Maximum number of retries.
    count: u32,
    /// Maximum delay before each retry.
    delay: Duration,
}

impl Retries {
    /// For pulls and pushes.
    pub(crate) const TRANSFER: Self = Self { count: 4, delay: Duration::from_secs(20) };
    /// For lookups. Their callers have short deadlines, and must not mistake a rate limit for silence.
    pub(crate) const LOOKUP: Self = Self { count: 2, delay: Duration::from_secs(1) };
}

/// Called with each failure after which a request is repeated. It must not block.
pub type OnRetry = Arc<dyn Fn(&Error) + Send + Sync>;

/// A request.
pub(super) struct Asked<'a> {
    pub(super) method: Method,
    pub(super) url: Uri,
    pub(super) headers: Vec<(HeaderName, String)>,
    pub(super) body: Content<'a>,
    /// Additional time for sending the body.
    pub(super) extra: Duration,
}

/// A session with one server about one repository.
pub(crate) struct Session {
    pub(super) client: Arc<Client>,
    pub(super) place: Address,
    /// Whether the settings name the server as a mirror, so that no fence applies to its host.
    pub(super) is_mirror: bool,
    /// The path of the repository, like `/v2/team/app`, or of the whole registry.
    pub(super) path: String,
    /// The names of the registry and the image, for error messages.
    pub(crate) registry: String,
    pub(super) image: String,
    /// `None` if the session is about the registry as a whole.
    pub(super) repository: Option<String>,
    pub(super) actions: &'static str,
    pub(super) logins: Logins,
    pub(crate) retries: Retries,
    pub(crate) on_retry: Option<OnRetry>,
}

impl Session {
    pub(super) fn get(
        &self,
        path: &str,
        headers: Vec<(HeaderName, String)>,
    ) -> Result<Asked<'static>, Error> {
        self.asked(Method::GET, path, headers)
    }

    pub(super) fn asked(
        &self,
        method: Method,
        path: &str,
        headers: Vec<(HeaderName, String)>,
    ) -> Result<Asked<'static>, Error> {
        let url = self.place.url(&format!("{}/{path}", self.path));
        let url = url.ok_or_else(|| self.odd(format!("{path} is not a valid path")))?;
        Ok(Asked { method, url, headers, body: &nothing, extra: Duration::ZERO })
    }

    /// The error for a server that violates the protocol.
    pub(super) fn odd(&self, why: impl Into<String>) -> Error {
        Error::Registry { registry: self.registry.clone(), why: why.into() }
    }

    /// Sends a request, and repeats it until the response is final. The statuses 401, 403 and 429 become errors.
    pub(super) async fn send(&self, asked: &Asked<'_>) -> Result<Response<Body>, Error> {
        let first = self.logins.current().await;
        let refused = match Box::pin(self.send_as(asked, first)).await {
            Err(error) if error.is_denial() => error,
            answer => return answer,
        };
        let second = self.logins.stored().await;
        if second.is_none() || second == first {
            return Err(refused);
        }
        match Box::pin(self.send_as(asked, second)).await {
            Err(error) if error.is_denial() => Err(refused),
            answer => answer.inspect(|_answer| self.logins.replace()),
        }
    }

    async fn send_as(
        &self,
        asked: &Asked<'_>,
        login: Option<&Credentials>,
    ) -> Result<Response<Body>, Error> {
        let mut url = asked.url.clone();
        let (mut challenged, mut redirects, mut retries) = (Vec::new(), 0, 0);
        loop {
            let place = self.server(&url)?;
            let login = login.filter(|_login| place == self.place);
            let (caller, limit) = (Caller::new(&place, login), Limit::of(&asked.method, &url));
            self.await_pause(&caller, limit).await?;
            let grant = self.grant(&caller, login).await?;
            let mut head = request(&asked.method, &place, &url);
            for (name, value) in &asked.headers {
                head = head.header(name, value);
            }
            if let Some(value) = grant.as_ref().and_then(|grant| authorization(grant, login)) {
                head = head.header(AUTHORIZATION, value);
            }
            let answer = self.exchange(&place, head, asked.body, asked.extra).await?;
            let status = answer.status();
            let delay = retry_after(answer.headers());
            let delay = delay.unwrap_or(Duration::from_millis(500) * 2u32.pow(retries));
            let may_retry = retries < self.retries.count;
            match status {
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                    let challenge = challenge(&answer, grant.as_ref(), login);
                    let Some(challenge) = challenge.filter(|_| !challenged.contains(&place)) else {
                        return Err(refusal::denied(self, &caller, grant, answer).await);
                    };
                    challenged.push(place);
                    answer.into_body().discard().await;
                    self.authorize(&caller, login, challenge).await?;
                }
                StatusCode::TOO_MANY_REQUESTS => {
                    let error = refusal::limited(self, &caller, limit, answer).await;
                    if !may_retry {
                        return Err(error);
                    }
                    self.on_retry.iter().for_each(|tell| tell(&error));
                    retries += 1;
                }
                StatusCode::SERVICE_UNAVAILABLE if may_retry && delay <= self.retries.delay => {
                    drop(answer);
                    self.on_retry.iter().for_each(|tell| tell(&self.odd(status.to_string())));
                    sleep(delay).await;
                    retries += 1;
                }
                _ if status.is_redirection() => {
                    redirects += 1;
                    url = self.redirect(&place, &asked.method, answer, redirects).await?;
                }
                _ => {
                    self.client.pauses.passed(&caller, limit);
                    return Ok(answer);
                }
            }
        }
    }

    /// Waits for the end of a short pause. A longer pause is an error.
    async fn await_pause(&self, caller: &Caller, limit: Limit) -> Result<(), Error> {
        let Some(pause) = self.client.pauses.find(caller, limit) else { return Ok(()) };
        if pause.left() > self.retries.delay {
            return Err(refusal::paused(self, caller, &pause));
        }
        sleep(pause.left()).await;
        Ok(())
    }

    /// The server of `url`.
    pub(super) fn server(&self, url: &Uri) -> Result<Address, Error> {
        Address::of(url).ok_or_else(|| self.odd("it names an invalid address"))
    }

    /// The target of the redirect `answer`, which is the request's redirect number `count`. A request with content
    /// stays on its server.
    pub(super) async fn redirect(
        &self,
        from: &Address,
        method: &Method,
        answer: Response<Body>,
        count: u32,
    ) -> Result<Uri, Error> {
        let (head, body) = answer.into_parts();
        body.discard().await;
        if count > REDIRECTS_MAX {
            return Err(self.odd("it redirects requests too many times"));
        }
        let next = head.headers.get(LOCATION).and_then(|next| next.to_str().ok());
        let next = next.ok_or_else(|| self.odd("it sent a redirect without an address"))?;
        let url = self.follow(from, next)?;
        let to = self.server(&url)?;
        if !method.is_safe() && to != *from {
            return Err(refusal::elsewhere(self, &to));
        }
        Ok(url)
    }

    /// Turns the address `next` into a full URL. `from` is the server that sent this address, as a redirect, an
    /// upload address or the address of a token server. Fails if the client is not allowed to go there.
    pub(super) fn follow(&self, from: &Address, next: &str) -> Result<Uri, Error> {
        let url = if next.starts_with('/') { from.url(next) } else { next.parse().ok() };
        let found = url.and_then(|url| Address::of(&url).map(|address| (url, address)));
        match found {
            Some((url, address)) if self.may_go(from, &address) => Ok(url),
            Some((_url, address)) => {
                let host = address.authority();
                let remedy = match address.has_tls {
                    true => String::new(),
                    false => format!(" without `swarm registry mirror {host} http://{host}`"),
                };
                Err(self.odd(format!(
                    "it redirects requests to {address}, which is not allowed{remedy}"
                )))
            }
            None => Err(self.odd("it redirects requests to an invalid address")),
        }
    }

    fn may_go(&self, from: &Address, next: &Address) -> bool {
        from.may_lead_to(next) || !next.has_tls && self.client.mirrors.is_plain(&next.authority())
    }

    /// Sends one request.
    pub(super) async fn exchange(
        &self,
        place: &Address,
        head: Builder,
        body: Content<'_>,
        extra: Duration,
    ) -> Result<Response<Body>, Error> {
        let is_exempt = self.is_mirror && place.host == self.place.host;
        let fence = self.client.fence.as_deref().filter(|_| !is_exempt);
        let answer = self.client.send(place, fence, head, body, extra).await;
        answer.map_err(|error| Error::Unreachable {
            registry: place.authority(),
            why: error.to_string(),
        })
    }

    /// Whether the registry accepts the login now.
    pub(super) async fn check(&self) -> Result<(), Error> {
        let caller = Caller::new(&self.place, self.logins.current().await);
        self.client.tokens.forget(&self.purpose(&caller));
        let answer = self.send(&self.get("", Vec::new())?).await?;
        if answer.status().is_success() { Ok(()) } else { Err(refusal::of(self, answer).await) }
    }
}

/// The value of the header `Authorization`.
fn authorization(grant: &Grant, login: Option<&Credentials>) -> Option<String> {
    match grant {
        Grant::Password => login?.basic(),
        Grant::Token(token) => Some(format!("Bearer {}", token.secret)),
    }
}

/// The challenge whose answer may overcome a refusal. A token that was refused may be older than a permission.
fn challenge(
    answer: &Response<Body>,
    sent: Option<&Grant>,
    login: Option<&Credentials>,
) -> Option<Challenge> {
    match (Challenge::best(answer.headers()), sent) {
        (Some(Challenge::Basic), _) => login?.basic().map(|_header| Challenge::Basic),
        (Some(bearer), _) => Some(bearer),
        (None, Some(Grant::Token(token))) => Some(Challenge::Bearer(token.realm.clone())),
        (None, Some(Grant::Password) | None) => None,
    }
}

/// Encodes fields for URLs and forms.
pub(super) fn form(fields: &[(&str, &str)]) -> String {
    let mut text = String::new();
    for (key, value) in fields {
        if !text.is_empty() {
            text.push('&');
        }
        text.push_str(key);
        text.push('=');
        text.push_str(&percent::encode_except(value, b"/:,"));
    }
    text
}
