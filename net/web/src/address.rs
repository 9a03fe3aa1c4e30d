//! Addresses of registries, and whether they use TLS.

use std::fmt;
use std::net::IpAddr;

use http::Uri;
use http::uri::{PathAndQuery, Scheme};

/// Docker Hub's name in image names, and the host name of its server.
const DOCKER_HUB: (&str, &str) = ("docker.io", "registry-1.docker.io");

/// An HTTP server.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// Whether connections use TLS.
    pub has_tls: bool,
    /// A name, or an IP address without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

impl Address {
    /// The server of a registry, given the registry's name as written in image names. Plain HTTP is used if
    /// `is_plain` is set or the server has a loopback address.
    pub fn of_registry(registry: &str, is_plain: bool) -> Option<Self> {
        let server = if registry == DOCKER_HUB.0 { DOCKER_HUB.1 } else { registry };
        let uri: Uri = format!("https://{server}/").parse().ok()?;
        let found = Self::of(&uri)?;
        if !is_plain && !is_loopback(&found.host) {
            return Some(found);
        }
        let port = uri.port_u16().unwrap_or(80);
        Some(Self { has_tls: false, port, ..found })
    }

    /// The server of a URL.
    pub fn of(uri: &Uri) -> Option<Self> {
        let has_tls = match uri.scheme()? {
            scheme if *scheme == Scheme::HTTPS => true,
            scheme if *scheme == Scheme::HTTP => false,
            _other => return None,
        };
        let host = uri.host()?.trim_start_matches('[').trim_end_matches(']').to_owned();
        let port = uri.port_u16().unwrap_or(if has_tls { 443 } else { 80 });
        (!host.is_empty()).then_some(Self { has_tls, host, port })
    }

    /// Whether this server may redirect a client to `next`. Redirects to the same host are allowed, except from
    /// TLS to plain HTTP. A redirect to another host must use TLS, and must not point to a loopback address.
    pub fn may_lead_to(&self, next: &Self) -> bool {
        let same_host = self.host == next.host;
        same_host && (next.has_tls || !self.has_tls) || next.has_tls && !is_loopback(&next.host)
    }

    /// A URL on this server.
    pub fn url(&self, path: &str) -> Option<Uri> {
        let path: PathAndQuery = path.parse().ok()?;
        format!("{self}{path}").parse().ok()
    }

    /// Whether the server is on this machine.
    pub(crate) fn is_loopback(&self) -> bool {
        is_loopback(&self.host)
    }

    fn in_brackets(&self) -> String {
        if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() }
    }

    /// Host and port.
    pub(crate) fn with_port(&self) -> String {
        format!("{}:{}", self.in_brackets(), self.port)
    }

    /// Host and port for a request, omitting the port if it is the default.
    pub fn authority(&self) -> String {
        match (self.has_tls, self.port) {
            (true, 443) | (false, 80) => self.in_brackets(),
            _ => self.with_port(),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http{}://{}", if self.has_tls { "s" } else { "" }, self.authority())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_and_named_registries_go_without_tls() {
        for (registry, url) in [
            ("docker.io", "https://registry-1.docker.io"),
            ("ghcr.example", "https://ghcr.example"),
            ("host.example:5000", "https://host.example:5000"),
            ("old.example:5000", "http://old.example:5000"),
            ("localhost:5000", "http://localhost:5000"),
            ("127.0.0.1:5000", "http://127.0.0.1:5000"),
            ("[::1]:5000", "http://[::1]:5000"),
            ("localhost", "http://localhost"),
        ] {
            let is_plain = registry.starts_with("old.");
            let address = Address::of_registry(registry, is_plain).unwrap();
            assert_eq!(address.to_string(), url);
            assert_eq!(Address::of(&address.url("/v2/").unwrap()), Some(address));
        }
    }

    #[test]
    fn redirects_to_this_machine_or_to_plain_http_are_refused() {
        let at = |url: &str| Address::of(&url.parse().unwrap()).unwrap();
        for (from, to, may) in [
            ("https://a.example", "https://b.example", true),
            ("https://a.example", "http://a.example", false),
            ("https://a.example", "http://b.example", false),
            ("http://a.example", "http://a.example:81", true),
            ("http://a.example", "http://b.example", false),
            ("https://a.example", "https://localhost", false),
            ("https://a.example", "https://127.0.0.1:9", false),
            ("http://127.0.0.1:1", "http://127.0.0.1:2", true),
        ] {
            assert_eq!(at(from).may_lead_to(&at(to)), may, "{from} {to}");
        }
    }
}
