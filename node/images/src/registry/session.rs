//! Sends requests about one repository to one registry server. Handles logins, tokens, redirects, and retries if
//! the server is overloaded.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::header::{
    AUTHORIZATION, CONTENT_TYPE, HOST, LOCATION, RETRY_AFTER, USER_AGENT, WWW_AUTHENTICATE,
};
use http::{HeaderMap, HeaderName, Method, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt as _, Full};
use serde::Deserialize;
use swarm_model::percent;
use tokio_rustls::TlsConnector;

use super::address::Address;
use super::challenge::{Challenge, Realm};
use super::exchange::{Body, Sending, exchange};
use super::mirrors::Mirrors;
use super::proxy::Proxies;
use super::route::Route;
use super::{Credentials, refusal};
use crate::Error;

/// Maximum number of redirects.
const REDIRECTS_MAX: u32 = 5;
/// Maximum number of retries if a server is overloaded, and the maximum delay before each retry.
const WAITS_MAX: u32 = 4;
const WAIT_MAX: Duration = Duration::from_secs(20);
/// Size limit of a token server's response.
pub(super) const ANSWER_MAX: u64 = 4 << 20;

/// A request. The body is created again for each attempt.
pub(super) struct Asked<'a> {
    pub(super) method: Method,
    pub(super) url: Uri,
    pub(super) headers: Vec<(HeaderName, String)>,
    pub(super) body: &'a (dyn Fn() -> Sending + Send + Sync),
    /// Additional time for sending the body.
    pub(super) extra: Duration,
}

/// A session with one server about one repository.
pub(crate) struct Session {
    pub(super) place: Address,
    /// The names of the registry and the image, for error messages.
    pub(crate) registry: String,
    pub(super) image: String,
    /// `None` if the session is about the registry as a whole.
    pub(super) repository: Option<String>,
    pub(super) actions: &'static str,
    pub(super) credentials: Option<Credentials>,
    pub(super) mirrors: Mirrors,
    pub(super) proxies: Proxies,
    pub(super) tls: TlsConnector,
    pub(super) patience: Duration,
    pub(super) authorization: Mutex<Option<String>>,
}

#[derive(Deserialize)]
struct Token {
    #[serde(default)]
    token: String,
    #[serde(default)]
    access_token: String,
}

/// An empty body.
pub(super) fn nothing() -> Sending {
    Full::default().map_err(|never| match never {}).boxed_unsync()
}

/// A body that is in memory.
pub(super) fn whole(bytes: impl Into<Bytes>) -> Sending {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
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
        let url = match &self.repository {
            Some(repository) => self.place.url(&format!("/v2/{repository}/{path}")),
            None => self.place.url(&format!("/v2/{path}")),
        };
        let url = url.ok_or_else(|| self.odd(format!("{path} is not a valid path")))?;
        Ok(Asked { method, url, headers, body: &nothing, extra: Duration::ZERO })
    }

    /// The error for a server that violates the protocol.
    pub(super) fn odd(&self, why: impl Into<String>) -> Error {
        Error::Registry { registry: self.registry.clone(), why: why.into() }
    }

    /// Sends a request, and repeats it until the response is final: a success or an error.
    pub(super) async fn send(&self, asked: &Asked<'_>) -> Result<Response<Body>, Error> {
        let mut url = asked.url.clone();
        let (mut has_login, mut redirects, mut waits) = (false, 0, 0);
        loop {
            let place = Address::of(&url)
                .ok_or_else(|| self.odd(format!("{url} is not a valid address")))?;
            let is_own = place == self.place;
            let answer = self.once(asked, &place, &url, is_own).await?;
            let (status, headers) = (answer.status(), answer.headers());
            match status {
                StatusCode::UNAUTHORIZED if is_own && !has_login => {
                    has_login = true;
                    self.login(headers).await?;
                }
                StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE
                    if waits < WAITS_MAX && wait(headers, waits) <= WAIT_MAX =>
                {
                    tokio::time::sleep(wait(headers, waits)).await;
                    waits += 1;
                }
                _ if status.is_redirection() && asked.method.is_safe() => {
                    redirects += 1;
                    if redirects > REDIRECTS_MAX {
                        return Err(self.odd("it redirects requests too many times"));
                    }
                    let next = headers.get(LOCATION).and_then(|next| next.to_str().ok());
                    let next =
                        next.ok_or_else(|| self.odd("it sent a redirect without an address"))?;
                    url = self.follow(&place, next)?;
                }
                _ => return Ok(answer),
            }
        }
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
        from.may_lead_to(next) || !next.has_tls && self.mirrors.is_plain(&next.authority())
    }

    async fn once(
        &self,
        asked: &Asked<'_>,
        place: &Address,
        url: &Uri,
        is_own: bool,
    ) -> Result<Response<Body>, Error> {
        let path = url.path_and_query().map_or("/", |path| path.as_str());
        let mut request = Request::builder().method(&asked.method).uri(path);
        request = request.header(HOST, place.authority()).header(USER_AGENT, "swarm");
        for (name, value) in &asked.headers {
            request = request.header(name, value);
        }
        // Send the login only to the registry, not to a separate server that hosts its files.
        let login = self.authorization.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(login) = login.filter(|_login| is_own) {
            request = request.header(AUTHORIZATION, login);
        }
        let request = request.body((asked.body)()).map_err(|error| self.odd(error.to_string()))?;
        self.exchange(place, request, asked.extra).await
    }

    async fn exchange(
        &self,
        place: &Address,
        request: Request<Sending>,
        extra: Duration,
    ) -> Result<Response<Body>, Error> {
        let times = (self.patience + extra, self.patience);
        let route = Route { to: place, proxy: self.proxies.to(place), tls: &self.tls };
        let answer = exchange(route, request, times).await;
        answer.map_err(|error| Error::Unreachable {
            registry: place.authority(),
            why: error.to_string(),
        })
    }

    /// Whether the registry accepts the login.
    pub(super) async fn check(&self) -> Result<(), Error> {
        let answer = self.send(&self.get("", Vec::new())?).await?;
        if answer.status().is_success() { Ok(()) } else { Err(refusal::of(self, answer).await) }
    }

    /// Answers the challenge of the server.
    async fn login(&self, headers: &HeaderMap) -> Result<(), Error> {
        let demands =
            headers.get_all(WWW_AUTHENTICATE).iter().filter_map(|header| header.to_str().ok());
        let mut demands: Vec<_> = demands.filter_map(Challenge::read).collect();
        // Prefer a token over sending the password with each request.
        demands.sort_by_key(|demand| *demand == Challenge::Basic);
        let login = match demands.into_iter().next() {
            Some(Challenge::Bearer(realm)) => format!("Bearer {}", self.token(realm).await?),
            Some(Challenge::Basic) => self
                .credentials
                .as_ref()
                .and_then(Credentials::basic)
                .ok_or_else(|| self.login_needed())?,
            None => return Err(self.odd("it requires an unknown authentication scheme")),
        };
        *self.authorization.lock().unwrap_or_else(PoisonError::into_inner) = Some(login);
        Ok(())
    }

    pub(super) fn login_needed(&self) -> Error {
        let (registry, image) = (self.registry.clone(), self.image.clone());
        let has_login = self.credentials.is_some();
        Error::Login { registry, image, has_login }
    }

    /// Whether the token server has accepted the login.
    pub(super) fn has_token(&self) -> bool {
        let login = self.authorization.lock().unwrap_or_else(PoisonError::into_inner);
        self.credentials.is_some() && login.as_ref().is_some_and(|it| it.starts_with("Bearer "))
    }

    async fn token(&self, realm: Realm) -> Result<String, Error> {
        let own = || Some(format!("repository:{}:{}", self.repository.as_ref()?, self.actions));
        let scope = realm.scope.or_else(own);
        let mut fields: Vec<_> = scope.iter().map(|scope| ("scope", scope.as_str())).collect();
        fields.extend(realm.service.as_deref().map(|service| ("service", service)));
        let url = self.follow(&self.place, &realm.url)?;
        let place = Address::of(&url).ok_or_else(|| self.odd("its token server has no address"))?;
        let mut request =
            Request::builder().header(HOST, place.authority()).header(USER_AGENT, "swarm");
        let path = url.path_and_query().map_or("/", |path| path.as_str());
        let request = if let Some(Credentials::Identity(token)) = &self.credentials {
            fields.extend([
                ("grant_type", "refresh_token"),
                ("client_id", "swarm"),
                ("refresh_token", token.as_str()),
            ]);
            request = request.method(Method::POST).uri(path);
            request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
            request.body(whole(form(&fields)))
        } else {
            if let Some(login) = self.credentials.as_ref().and_then(Credentials::basic) {
                request = request.header(AUTHORIZATION, login);
            }
            let separator = if path.contains('?') { '&' } else { '?' };
            request.uri(format!("{path}{separator}{}", form(&fields))).body(nothing())
        };
        let request = request.map_err(|error| self.odd(error.to_string()))?;
        let answer = self.exchange(&place, request, Duration::ZERO).await?;
        match answer.status() {
            status if status.is_success() => {}
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::TOO_MANY_REQUESTS => {
                return Err(refusal::of(self, answer).await);
            }
            status => return Err(self.odd(format!("its token server {place} answered {status}"))),
        }
        let body = answer.into_body().whole(ANSWER_MAX).await;
        let token: Option<Token> = body.ok().and_then(|body| serde_json::from_slice(&body).ok());
        let token = token
            .map(|token| if token.token.is_empty() { token.access_token } else { token.token });
        token
            .filter(|token| !token.is_empty())
            .ok_or_else(|| self.odd("its token server returned no token"))
    }
}

/// The delay before retrying a request to an overloaded server: the server's `Retry-After`, or else a delay that
/// doubles with each retry. `waits` is the number of earlier retries.
fn wait(headers: &HeaderMap, waits: u32) -> Duration {
    let told = headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.trim().parse().ok());
    told.map_or(Duration::from_millis(500) * 2u32.pow(waits), Duration::from_secs)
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
