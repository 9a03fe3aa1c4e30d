//! The filters of a route, in the order in which they see a request.

mod basic_auth;
mod cors;
mod edits;
mod forward_auth;
mod gzip;
mod limits;
mod password;

use std::net::IpAddr;
use std::rc::Rc;

use http::header::{COOKIE, LOCATION, SET_COOKIE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri};

use self::basic_auth::Users;
use self::cors::Sharing;
use self::edits::Edits;
use self::forward_auth::Authoriser;
pub(crate) use self::gzip::compress;
pub(crate) use self::limits::Place;
use self::limits::{Places, Rates};
use crate::body::{Failure, Progress, Response, answer};
use crate::error::Error;
use crate::matcher::Matcher;
use crate::rule::{Filters, Https, Redirect, Rewrite};
use crate::table::Timeouts;
use crate::tasks::{Backends, Preference, Target};
use crate::url::{self, Scheme};

const SILENCE_MS_MAX: u64 = 7 * 24 * 3_600_000;

/// The compiled filters of a route, with their state.
pub(crate) struct Chain {
    pub(crate) source: Filters,
    rates: Option<Rates>,
    places: Option<Rc<Places>>,
    sharing: Option<Sharing>,
    users: Option<Users>,
    authoriser: Option<Authoriser>,
    request_edits: Edits,
    response_edits: Edits,
}

/// What filters know about a request besides its head.
pub(crate) struct Visit<'a> {
    pub(crate) client: IpAddr,
    pub(crate) scheme: Scheme,
    pub(crate) host: &'a str,
    pub(crate) https_port: u16,
    pub(crate) has_trusted_certificate: bool,
    pub(crate) matcher: &'a Matcher,
    pub(crate) authoriser: &'a Backends,
    pub(crate) progress: &'a Rc<Progress>,
    pub(crate) timeouts: &'a Timeouts,
}

pub(crate) enum Verdict {
    /// The request goes to a task, and keeps its place until it ends.
    Pass(Option<Place>),
    Answer(Response),
}

/// What the headers of the response depend on.
pub(crate) struct Marks {
    origin: Option<HeaderValue>,
}

impl Chain {
    pub(crate) fn new(source: &Filters) -> Result<Self, Error> {
        if let Some(first) = source.unsupported.first() {
            return Err(Error::Unsupported(first.clone()));
        }
        crate::bounds::check_filters(source)?;
        if let Some(ms) = source.silence_ms.filter(|ms| !(1..=SILENCE_MS_MAX).contains(ms)) {
            return Err(Error::invalid("the timeout", &format!("{ms}ms"), "use 1ms to 7 days"));
        }
        source.redirect.as_ref().map(check_redirect).transpose()?;
        source.rewrite.as_ref().map(check_rewrite).transpose()?;
        if let Some(name) =
            source.sticky_cookie.as_ref().filter(|name| name.parse::<HeaderName>().is_err())
        {
            return Err(Error::invalid("the cookie", name, "use letters, digits, - and _"));
        }
        Ok(Self {
            source: source.clone(),
            rates: source.rate.map(Rates::new).transpose()?,
            places: source.open_requests.map(Places::new),
            sharing: source.cors.as_ref().map(Sharing::new).transpose()?,
            users: source.basic_auth.as_ref().map(Users::new).transpose()?,
            authoriser: source.forward_auth.as_ref().map(Authoriser::new).transpose()?,
            request_edits: Edits::new(&source.request_headers)?,
            response_edits: Edits::new(&source.response_headers)?,
        })
    }

    /// Decides about a request, and changes its head for the task. `oversize` is the refusal of its body.
    pub(crate) async fn admit(
        &self,
        visit: &Visit<'_>,
        head: &mut Parts,
        oversize: Option<&Failure>,
    ) -> Result<Verdict, Failure> {
        let Filters { clients, https, .. } = &self.source;
        if !clients.is_empty()
            && !clients.iter().any(|it| (it.first..=it.last).contains(&visit.client))
        {
            return Err(Failure::new(StatusCode::FORBIDDEN, "this address may not use the route"));
        }
        let needs_tls = match https {
            Https::IfTrusted => visit.has_trusted_certificate,
            Https::Always => true,
            Https::Never => false,
        };
        if needs_tls && visit.scheme == Scheme::Http {
            let port = if visit.https_port == 443 {
                String::new()
            } else {
                format!(":{}", visit.https_port)
            };
            let origin = format!("https://{}{port}", url::authority(visit.host));
            return redirect(StatusCode::PERMANENT_REDIRECT, &origin, &head.uri);
        }

        self.rates.as_ref().map(|rates| rates.take(visit.client)).transpose()?;
        let place = self.places.as_ref().map(|places| places.take(visit.client)).transpose()?;
        // Browsers send no credentials with a preflight request.
        if let Some(response) = self.sharing.as_ref().and_then(|sharing| sharing.preflight(head)) {
            return Ok(Verdict::Answer(response));
        }
        oversize.cloned().map_or(Ok(()), Err)?;
        if let Some(users) = &self.users
            && let Some(refusal) = Box::pin(users.check(visit.client, &head.headers)).await?
        {
            return Ok(Verdict::Answer(refusal));
        }
        if let Some(authoriser) = &self.authoriser
            && let Some(refusal) = Box::pin(authoriser.check(visit, head)).await?
        {
            return Ok(Verdict::Answer(refusal));
        }

        if let Some(Redirect { status, origin, path }) = &self.source.redirect {
            let uri = rewritten(visit, &head.uri, path.as_ref())?;
            let status = StatusCode::from_u16(*status).expect("was checked");
            return redirect(status, origin.as_deref().unwrap_or_default(), &uri);
        }
        head.uri = rewritten(visit, &head.uri, self.source.rewrite.as_ref())?;
        self.request_edits.apply(&mut head.headers);
        Ok(Verdict::Pass(place))
    }

    pub(crate) fn marks(&self, head: &Parts) -> Marks {
        Marks { origin: self.sharing.as_ref().and_then(|sharing| sharing.allowed(&head.headers)) }
    }

    /// Changes the headers of any response of the route, also of the proxy's own.
    pub(crate) fn decorate(&self, marks: Marks, headers: &mut HeaderMap) {
        if let Some(sharing) = &self.sharing {
            sharing.decorate(marks.origin, headers);
        }
        self.response_edits.apply(headers);
    }

    /// The task that the client's cookie names.
    pub(crate) fn sticky_mark(&self, headers: &HeaderMap) -> Option<u64> {
        let name = self.source.sticky_cookie.as_ref()?;
        let mut cookies = headers.get(COOKIE)?.as_bytes().split(|byte| *byte == b';');
        let value = cookies
            .find_map(|it| it.trim_ascii().strip_prefix(name.as_bytes())?.strip_prefix(b"="))?;
        u64::from_str_radix(str::from_utf8(value).ok()?, 16).ok()
    }

    pub(crate) fn set_sticky(
        &self,
        headers: &mut HeaderMap,
        sent: Preference,
        target: &Target,
        scheme: Scheme,
    ) {
        if let Some(name) = &self.source.sticky_cookie
            && sent.mark != Some(target.mark)
        {
            let secure = if scheme == Scheme::Https { "; Secure" } else { "" };
            let cookie =
                format!("{name}={:016x}; Path=/; HttpOnly; SameSite=Lax{secure}", target.mark);
            headers.append(SET_COOKIE, cookie.try_into().expect("the name was checked"));
        }
    }
}

fn rewritten(visit: &Visit<'_>, uri: &Uri, rewrite: Option<&Rewrite>) -> Result<Uri, Failure> {
    let Some(rewrite) = rewrite else { return Ok(uri.clone()) };
    let path = visit.matcher.rewrite(uri.path(), rewrite)?;
    url::with_path(uri, &path).ok_or(Failure::bad_request("the path is not valid"))
}

/// A normal path never begins with two slashes, so it cannot name another host.
fn redirect(status: StatusCode, origin: &str, uri: &Uri) -> Result<Verdict, Failure> {
    let location = HeaderValue::try_from(format!("{origin}{uri}"));
    let mut response = answer(status, "");
    response
        .headers_mut()
        .insert(LOCATION, location.or(Err(Failure::bad_request("the query is not valid")))?);
    Ok(Verdict::Answer(response))
}

fn check_redirect(Redirect { status, origin, path }: &Redirect) -> Result<(), Error> {
    if ![301, 302, 303, 307, 308].contains(status) {
        return Err(Error::invalid(
            "the status",
            &status.to_string(),
            "use 301, 302, 303, 307 or 308",
        ));
    }
    let is_origin = |text: &str| {
        let authority = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
        authority.and_then(url::host).is_some()
    };
    match (origin, path) {
        (Some(origin), _) if !is_origin(origin) => {
            Err(Error::invalid("the origin", origin, "write it like https://www.example.org"))
        }
        (None, None) => Err(Error::invalid("the redirect", "", "it needs an origin or a path")),
        (_, path) => path.as_ref().map_or(Ok(()), check_rewrite),
    }
}

fn check_rewrite((Rewrite::Prefix(path) | Rewrite::Whole(path)): &Rewrite) -> Result<(), Error> {
    let is_valid = path.starts_with(['/', '$']) && !path.contains(['?', '#']);
    match url::spelling(path).filter(|spelt| is_valid && !url::has_dot_segment(spelt)) {
        Some(_) => Ok(()),
        None => Err(Error::invalid(
            "the new path",
            path,
            "it must begin with /, and have no query and no ..",
        )),
    }
}
