//! Answers authentication challenges, and gets tokens from token servers.
//!
//! A login goes only to the token server that its registry names. It follows no redirect to another server, and
//! never leaves TLS if the registry has TLS.

use std::time::Duration;

use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Response, StatusCode, Uri};
use serde_json::Value;
use swarm_web::address::Address;
use swarm_web::exchange::{Body, nothing, request, whole};
use tokio::time::Instant;

use super::caller::Caller;
use super::challenge::{Challenge, Realm};
use super::credentials::Credentials;
use super::pauses::Limit;
use super::refusal;
use super::session::{Session, form};
use super::tokens::{Grant, Purpose, Token, renew_at};
use crate::Error;

/// Size limit of a token server's response.
const ANSWER_MAX: u64 = 256 << 10;

impl Session {
    pub(super) fn purpose(&self, caller: &Caller) -> Purpose {
        Purpose { caller: caller.clone(), path: self.path.clone(), actions: self.actions }
    }

    /// The grant from an earlier challenge of the server. A token that expires soon is renewed.
    pub(super) async fn grant(
        &self,
        caller: &Caller,
        login: Option<&Credentials>,
    ) -> Result<Option<Grant>, Error> {
        let purpose = self.purpose(caller);
        match self.client.tokens.find(&purpose) {
            Some(Grant::Token(token)) if token.renew_at <= Instant::now() => {
                // If the renewal fails, the next request asks the registry for its current token server.
                self.client.tokens.forget(&purpose);
                self.authorize(caller, login, Challenge::Bearer(token.realm)).await.map(Some)
            }
            grant => Ok(grant),
        }
    }

    /// Answers a challenge, and keeps the grant for later requests.
    pub(super) async fn authorize(
        &self,
        caller: &Caller,
        login: Option<&Credentials>,
        challenge: Challenge,
    ) -> Result<Grant, Error> {
        let grant = match challenge {
            Challenge::Basic => Grant::Password,
            Challenge::Bearer(realm) => {
                Grant::Token(Box::pin(self.token(caller, login, realm)).await?)
            }
        };
        self.client.tokens.keep(self.purpose(caller), grant.clone());
        Ok(grant)
    }

    async fn token(
        &self,
        caller: &Caller,
        login: Option<&Credentials>,
        realm: Realm,
    ) -> Result<Token, Error> {
        let url = self.follow(&caller.server, &realm.url)?;
        let named = self.server(&url)?;
        if login.is_some() && caller.server.has_tls && !named.has_tls {
            return Err(self.odd(format!(
                "its token server {named} has no TLS, so it gets no login: give the token server \
                 an https address"
            )));
        }
        let scopes = realm.scopes(self.repository.as_deref(), self.actions);
        let service = realm.service.as_deref().map(|service| ("service", service));
        let (server, answer) = match login {
            Some(Credentials::Identity(token)) => {
                // OAuth 2 has one field for all scopes.
                let scope = scopes.join(" ");
                let mut fields = Vec::from_iter(service);
                fields.extend((!scope.is_empty()).then_some(("scope", scope.as_str())));
                fields.extend([
                    ("grant_type", "refresh_token"),
                    ("client_id", "swarm"),
                    ("refresh_token", token.as_str()),
                ]);
                self.ask_token_server(url, None, Some(form(&fields))).await?
            }
            Some(Credentials::Password { .. }) | None => {
                let mut fields: Vec<_> = scopes.iter().map(|it| ("scope", it.as_str())).collect();
                fields.extend(service);
                let separator = if url.query().is_some() { '&' } else { '?' };
                let url = self.follow(&named, &format!("{url}{separator}{}", form(&fields)))?;
                self.ask_token_server(url, login.and_then(Credentials::basic), None).await?
            }
        };
        let withheld_from = (login.is_some() && server != named).then(|| server.clone());
        match answer.status() {
            status if status.is_success() => {}
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                return Err(refusal::no_token(self, caller, withheld_from, answer).await);
            }
            StatusCode::TOO_MANY_REQUESTS => {
                return Err(refusal::limited(self, caller, Limit::All, answer).await);
            }
            status => return Err(self.odd(format!("its token server {server} answered {status}"))),
        }
        let body = answer.into_body().whole(ANSWER_MAX).await.unwrap_or_default();
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        let field = |name: &str| body[name].as_str().filter(|secret| !secret.is_empty());
        let secret = field("token").or(field("access_token")).map(str::to_owned);
        let secret = secret.ok_or_else(|| self.odd("its token server returned no token"))?;
        Ok(Token { secret, realm, renew_at: renew_at(body["expires_in"].as_u64()), withheld_from })
    }

    /// Sends a GET, or a POST of `content`, and follows redirects. Returns the last server and its response.
    async fn ask_token_server(
        &self,
        mut url: Uri,
        mut password: Option<String>,
        content: Option<String>,
    ) -> Result<(Address, Response<Body>), Error> {
        let method = if content.is_some() { Method::POST } else { Method::GET };
        let body = || content.clone().map_or_else(nothing, whole);
        let (named, mut redirects) = (self.server(&url)?, 0);
        loop {
            let server = self.server(&url)?;
            // The password stays behind for good: a third server must not choose where it goes.
            password = password.filter(|_password| server == named);
            let mut head = request(&method, &server, &url);
            if let Some(password) = &password {
                head = head.header(AUTHORIZATION, password);
            }
            if content.is_some() {
                head = head.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
            }
            let answer = self.exchange(&server, head, &body, Duration::ZERO).await?;
            if !answer.status().is_redirection() {
                return Ok((server, answer));
            }
            redirects += 1;
            url = self.redirect(&server, &method, answer, redirects).await?;
        }
    }
}
