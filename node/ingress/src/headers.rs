//! The headers that a proxy must not pass on.

use http::header::{
    CONNECTION, CONTENT_LENGTH, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, TE, TRANSFER_ENCODING,
    UPGRADE,
};
use http::{HeaderMap, HeaderName, Method, Response, StatusCode, Version};

use crate::body::Failure;

pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Whether a header concerns only one connection (RFC 9110, 7.6.1).
pub(crate) fn is_hop_by_hop(name: &HeaderName) -> bool {
    [CONNECTION, TE, TRANSFER_ENCODING, UPGRADE, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION]
        .contains(name)
        || matches!(name.as_str(), "keep-alive" | "proxy-connection" | "http2-settings")
}

/// The elements of a header that is a list.
pub(crate) fn elements<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl DoubleEndedIterator<Item = &'a [u8]> + use<'a> {
    let values = headers.get_all(name).into_iter();
    values.flat_map(|value| value.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}

pub(crate) fn has_element(headers: &HeaderMap, name: &HeaderName, element: &str) -> bool {
    elements(headers, name).any(|found| found.eq_ignore_ascii_case(element.as_bytes()))
}

/// Whether CGI and its heirs give two headers the same variable. They turn all but letters and digits into `_`.
pub(crate) fn is_alias(name: &str, other: &str) -> bool {
    let is_same =
        |(a, b): (u8, u8)| a == b || !(a.is_ascii_alphanumeric() || b.is_ascii_alphanumeric());
    name.len() == other.len() && name.bytes().zip(other.bytes()).all(is_same)
}

pub(crate) fn remove_if(headers: &mut HeaderMap, is_removed: impl Fn(&HeaderName) -> bool) {
    for name in Vec::from_iter(headers.keys().filter(|name| is_removed(name)).cloned()) {
        headers.remove(name);
    }
}

/// Removes the headers of one connection, and those that `Connection` names.
pub(crate) fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let named =
        elements(headers, &CONNECTION).filter(|name| !name.eq_ignore_ascii_case(b"keep-alive"));
    for name in Vec::from_iter(named.filter_map(|name| HeaderName::from_bytes(name).ok())) {
        headers.remove(name);
    }
    remove_if(headers, is_hop_by_hop);
}

/// Whether the body has a transfer coding besides chunks. Its bytes would be passed on without their coding.
pub(crate) fn has_unknown_coding(headers: &HeaderMap) -> bool {
    let mut codings = elements(headers, &TRANSFER_ENCODING);
    codings.next().is_some_and(|first| !first.eq_ignore_ascii_case(b"chunked"))
        || codings.next().is_some()
}

/// Prepares the head of a task's response for the client. Its framing follows from the body that is really sent.
pub(crate) fn clean_response<B>(
    response: &mut Response<B>,
    method: &Method,
) -> Result<(), Failure> {
    if response.status().is_informational() || has_unknown_coding(response.headers()) {
        return Err(Failure::new(StatusCode::BAD_GATEWAY, "the response of the service is broken"));
    }
    let describes_other_body =
        method == Method::HEAD || response.status() == StatusCode::NOT_MODIFIED;
    *response.version_mut() = Version::HTTP_11;
    response.extensions_mut().clear();
    remove_hop_by_hop(response.headers_mut());
    if !describes_other_body {
        response.headers_mut().remove(CONTENT_LENGTH);
    }
    Ok(())
}
