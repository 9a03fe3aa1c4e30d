//! What passes between a client and a site. A site gets no credential of the hub, and its answers cannot act in
//! the hub's origin.

use http::{HeaderMap, HeaderValue, StatusCode, header};

use crate::types::{PORT_HEADER, SITE_HEADER};

/// The beginnings of the names of the headers that pass in both directions.
const BOTH_WAYS: [&str; 5] =
    ["content-length", "content-type", "swarm", "sec-websocket-", "x-stream-protocol-"];
const TO_SITE: [&str; 10] = [
    "accept",
    "connection",
    "upgrade",
    "transfer-encoding",
    "idempotency-key",
    "if-",
    "impersonate-",
    "range",
    "user-agent",
    "x-registry-auth",
];
const FROM_SITE: [&str; 10] = [
    "api-version",
    "builder-version",
    "content-range",
    "docker-",
    "ostype",
    "retry-after",
    "upgrade",
    "warning",
    "x-docker-",
    "x-accepted-stream-",
];
/// The beginnings of the content types that no browser runs.
const TYPES: [&str; 8] = [
    "application/json",
    "application/x-ndjson",
    "application/x-tar",
    "application/vnd.docker.",
    "application/vnd.kubernetes.",
    "application/com.github.",
    "application/openmetrics-text",
    "text/plain",
];

fn only(headers: &HeaderMap, listed: &[&str]) -> HeaderMap {
    let passes = |name: &str| {
        listed.iter().chain(&BOTH_WAYS).any(|it| name.starts_with(it))
            && ![PORT_HEADER, SITE_HEADER, "accept-encoding"].contains(&name)
    };
    headers
        .iter()
        .filter(|it| passes(it.0.as_str()))
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

pub(super) fn to_site(given: &HeaderMap) -> HeaderMap {
    let mut headers = only(given, &TO_SITE);
    headers.insert(header::HOST, HeaderValue::from_static("swarm"));
    // A browser sends its token as a protocol.
    if headers.remove(header::SEC_WEBSOCKET_PROTOCOL).is_some() {
        let lists =
            given.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|it| it.to_str().ok());
        let others: Vec<_> =
            lists.flat_map(|it| it.split(',')).filter(|it| !it.contains("bearer.")).collect();
        let value = HeaderValue::try_from(others.join(",").trim()).ok();
        headers.extend(value.map(|it| (header::SEC_WEBSOCKET_PROTOCOL, it)));
    }
    headers
}

pub(super) fn from_site(status: StatusCode, given: &HeaderMap) -> HeaderMap {
    let mut headers = only(given, &FROM_SITE);
    if let Some(kind) = headers.remove(header::CONTENT_TYPE) {
        let is_inert = |it: &str| {
            TYPES.iter().any(|own| it.starts_with(own)) && !it.contains(',') && !it.contains("xml")
        };
        let kind = Some(kind).filter(|it| it.to_str().is_ok_and(is_inert));
        headers.insert(
            header::CONTENT_TYPE,
            kind.unwrap_or(HeaderValue::from_static("application/octet-stream")),
        );
    }
    if given.contains_key(header::TRANSFER_ENCODING) {
        headers.remove(header::CONTENT_LENGTH);
    }
    if status == StatusCode::SWITCHING_PROTOCOLS {
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    }
    headers.insert(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static("sandbox; default-src 'none'"),
    );
    crate::port::browser::protect(&mut headers);
    headers
}
