//! Cross-origin resource sharing, as the Fetch standard defines it.

use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
    ACCESS_CONTROL_REQUEST_METHOD, ORIGIN, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};

use crate::body::{Response, answer};
use crate::error::Error;
use crate::rule::Cors;

pub(super) struct Sharing {
    origins: Vec<String>,
    has_credentials: bool,
    /// The headers of the answer to a preflight request.
    preflight: HeaderMap,
    exposed: HeaderMap,
}

fn list(name: HeaderName, elements: &[String]) -> Result<HeaderMap, Error> {
    let text = elements.join(", ");
    let value = text.parse().map_err(|error| Error::invalid("the list", &text, error))?;
    Ok(HeaderMap::from_iter((!text.is_empty()).then_some((name, value))))
}

impl Sharing {
    pub(super) fn new(source: &Cors) -> Result<Self, Error> {
        let mut preflight = list(ACCESS_CONTROL_ALLOW_METHODS, &source.methods)?;
        preflight.extend(list(ACCESS_CONTROL_ALLOW_HEADERS, &source.headers)?);
        preflight
            .extend(source.max_age_s.map(|age| (ACCESS_CONTROL_MAX_AGE, HeaderValue::from(age))));
        let exposed = list(ACCESS_CONTROL_EXPOSE_HEADERS, &source.exposed)?;
        Ok(Self {
            origins: source.origins.clone(),
            has_credentials: source.credentials,
            preflight,
            exposed,
        })
    }

    /// The value of `Access-Control-Allow-Origin` for a request.
    pub(super) fn allowed(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        let is_named = |sent: &&HeaderValue| {
            self.origins
                .iter()
                .any(|origin| origin.as_bytes().eq_ignore_ascii_case(sent.as_bytes()))
        };
        let all = || {
            self.origins.iter().any(|origin| origin == "*").then_some(HeaderValue::from_static("*"))
        };
        headers.get(ORIGIN).filter(is_named).cloned().or_else(all)
    }

    pub(super) fn preflight(&self, head: &Parts) -> Option<Response> {
        let is_preflight = head.method == Method::OPTIONS
            && head.headers.contains_key(ORIGIN)
            && head.headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD);
        is_preflight.then(|| {
            let mut response = answer(StatusCode::NO_CONTENT, "");
            response.headers_mut().clone_from(&self.preflight);
            response
        })
    }

    /// The route's list replaces what the task says.
    pub(super) fn decorate(&self, origin: Option<HeaderValue>, headers: &mut HeaderMap) {
        headers.remove(ACCESS_CONTROL_ALLOW_ORIGIN);
        headers.remove(ACCESS_CONTROL_ALLOW_CREDENTIALS);
        headers.append(VARY, HeaderValue::from_static("Origin"));
        let Some(origin) = origin else { return };
        if self.has_credentials && origin != "*" {
            headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.extend(self.exposed.clone());
    }
}
