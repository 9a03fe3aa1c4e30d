//! Sets and removes headers.

use http::header::{CONTENT_LENGTH, HOST};
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::error::Error;
use crate::headers::{is_alias, is_hop_by_hop, remove_if};
use crate::url;

/// Each header with its new value; `None` removes it.
pub(super) struct Edits(Vec<(HeaderName, Option<HeaderValue>)>);

/// The name of a header that a filter may set. Framing is the proxy's alone.
pub(super) fn settable(name: &str) -> Result<HeaderName, Error> {
    let parsed: HeaderName =
        name.parse().map_err(|error| Error::invalid("the header", name, error))?;
    if is_hop_by_hop(&parsed) || parsed == CONTENT_LENGTH {
        return Err(Error::invalid("the header", name, "only the proxy may set it"));
    }
    Ok(parsed)
}

impl Edits {
    pub(super) fn new(source: &[(String, String)]) -> Result<Self, Error> {
        let edit = |(name, value): &(String, String)| {
            // The value may be a secret.
            let invalid = || {
                Error::invalid("the header", name, "its value has a character that is not allowed")
            };
            let parsed = settable(name)?;
            if parsed == HOST && url::host(value).is_none() {
                return Err(invalid());
            }
            let value = (!value.is_empty()).then(|| value.parse().ok().ok_or_else(invalid));
            Ok((parsed, value.transpose()?))
        };
        source.iter().map(edit).collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn apply(&self, headers: &mut HeaderMap) {
        if self.0.is_empty() {
            return;
        }
        remove_if(headers, |sent| {
            self.0.iter().any(|(name, _)| is_alias(sent.as_str(), name.as_str()))
        });
        headers
            .extend(self.0.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))));
    }
}
