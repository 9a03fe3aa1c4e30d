//! Lets a service decide about each request, with the headers that Traefik and ingress-nginx send.

use http::header::{CONNECTION, UPGRADE};
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, Request, Uri};

use super::Visit;
use super::edits::settable;
use crate::body::{Body, Failure, Response};
use crate::error::Error;
use crate::headers::{self, is_alias};
use crate::rule::ForwardAuth;
use crate::tasks::{self, Preference, Upload};
use crate::url;

pub(super) struct Authoriser {
    uri: Uri,
    copied: Vec<HeaderName>,
}

impl Authoriser {
    pub(super) fn new(ForwardAuth { path, headers }: &ForwardAuth) -> Result<Self, Error> {
        let uri = path.parse().ok().filter(|_| path.starts_with('/'));
        let uri = uri.ok_or_else(|| Error::invalid("the path", path, "it must begin with /"))?;
        Ok(Self {
            uri,
            copied: headers.iter().map(|name| settable(name)).collect::<Result<_, _>>()?,
        })
    }

    /// The refusal of a request; `None` if it may pass.
    pub(super) async fn check(
        &self,
        visit: &Visit<'_>,
        head: &mut Parts,
    ) -> Result<Option<Response>, Failure> {
        let question = self.question(visit, head)?;
        let preference = Preference { client: visit.client, mark: None };
        let (request, limits) = ((&question, Upload::default()), (visit.progress, visit.timeouts));
        let mut response =
            tasks::forward(visit.authoriser, request, preference, limits, &mut None).await?;
        headers::clean_response(&mut response, &Method::GET)?;
        if !response.status().is_success() {
            return Ok(Some(response.map(|body| -> Body { Box::pin(body) })));
        }

        let is_copied = |sent: &HeaderName| {
            self.copied.iter().any(|name| is_alias(sent.as_str(), name.as_str()))
        };
        headers::remove_if(&mut head.headers, is_copied);
        for (name, value) in
            response.headers().iter().filter(|(name, _)| self.copied.contains(name))
        {
            head.headers.append(name, value.clone());
        }
        Ok(None)
    }

    /// A GET with the client's headers, and with what the client has asked for.
    fn question(&self, visit: &Visit<'_>, head: &Parts) -> Result<Parts, Failure> {
        let (mut question, ()) = Request::new(()).into_parts();
        question.uri = self.uri.clone();
        question.headers = head.headers.clone();

        let (method, uri) = (head.method.to_string(), head.uri.to_string());
        let authority = url::authority(visit.host).into_owned();
        let told = [
            ("x-original-url", format!("{}://{authority}{uri}", visit.scheme.name())),
            ("x-original-method", method.clone()),
            ("x-original-uri", uri.clone()),
            ("x-forwarded-method", method),
            ("x-forwarded-uri", uri),
            // The host that has chosen the route, whatever a trusted proxy was told.
            ("x-forwarded-host", authority),
        ];
        headers::remove_if(&mut question.headers, |sent| {
            let is_own = |name: &str| is_alias(sent.as_str(), name);
            // The service may read the client's `Authorization`, and answer with another.
            let is_copied = sent != http::header::AUTHORIZATION
                && sent != http::header::COOKIE
                && self.copied.iter().any(|name| is_own(name.as_str()));
            [CONNECTION, UPGRADE].contains(sent)
                || is_copied
                || told.iter().any(|(name, _)| is_own(name))
        });
        for (name, value) in told {
            let value = HeaderValue::try_from(value)
                .or(Err(Failure::bad_request("the query is not valid")))?;
            question.headers.insert(name, value);
        }
        Ok(question)
    }
}
