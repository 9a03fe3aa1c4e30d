//! A route, and the rules for it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::name::Name;
use crate::spec_error::SpecError;
use crate::traffic::AddressRange;

/// The host of a route that takes the requests for all hosts without routes.
pub const ALL_HOSTS: &str = "*";
/// The name in the certificate for [`ALL_HOSTS`].
pub const OTHER_HOSTS: &str = "other-hosts.invalid";
/// Maximum size of a route's texts.
const BYTES_MAX: usize = 8 << 10;
/// Maximum number of routes of a service, and of address ranges in a route.
pub const ROUTES_MAX: usize = 64;
/// Maximum length of a host, and of a path.
const TEXT_MAX: usize = 253;
const TIMEOUT_MS_MAX: u64 = 7 * 24 * 3_600_000;

/// Leads the HTTP and HTTPS requests for a host and path to the tasks of a service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct RouteSpec {
    /// A name like shop.example.org, *.example.org for any one label, an IPv4 address, or * for all other hosts.
    pub host: String,
    /// Limits the route to a path like /api, and those below it.
    pub path: String,
    /// The port of the tasks. The default is the target of the only published TCP port, or else 80.
    pub port: u16,
    /// Whether the tasks speak HTTP/2 without TLS, as gRPC servers do.
    pub h2c: bool,
    /// Whether the tasks see the path without the route's own part.
    pub strip_path: bool,
    /// Whether HTTP is redirected to HTTPS. By default it is, once the host has a certificate from ACME.
    pub redirect: Option<bool>,
    /// The only clients, like [{"First": "192.0.2.0", "Last": "192.0.2.255"}].
    pub clients: Vec<AddressRange>,
    /// Maximum size of a request's body.
    pub max_body_bytes: Option<u64>,
    /// Maximum number of requests in a minute, for each client on each node.
    pub rate_per_minute: Option<u32>,
    /// Whether a cookie leads each client back to its task.
    pub sticky: bool,
    /// Whether text is compressed.
    pub gzip: bool,
    /// How long a request may be silent. The default is a minute, and an hour for streams.
    pub timeout_ms: Option<u64>,
    /// How the path is compared, unless it is a prefix.
    pub path_match: Option<PathMatch>,
    /// The path that the tasks see instead of any other. $1 to $9 are the groups of a pattern.
    pub rewrite: String,
    /// Maximum number of open requests, for each client on each node.
    pub open_requests: Option<u32>,
    /// Lets the pages of other origins use the route.
    pub cors: Option<CorsSpec>,
    /// Headers that are set in each response.
    pub response_headers: BTreeMap<String, String>,
    /// The secret with a file of htpasswd. Only its users get an answer.
    pub password_secret: Option<Name>,
    /// The secrets that together have the host's certificate and its key, as PEM.
    pub certificate_secrets: Vec<Name>,
    /// Whether the route asks for no certificate from ACME.
    pub no_acme: bool,
    /// The percentage of the requests that it takes from the route with the same address and no weight. The
    /// filters of that route apply.
    pub weight: Option<u8>,
    /// Why all requests get 503, also if an open route has the same address; empty for a route that works.
    pub closed: String,
}

/// A comparison of paths.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum PathMatch {
    /// Only this path.
    Exact,
    /// A regular expression for the beginning of the path, which ignores case.
    Pattern,
}

/// Cross-origin resource sharing.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct CorsSpec {
    /// The origins of the pages, or * for all.
    pub origins: Vec<String>,
    /// The methods that pages may use.
    pub methods: Vec<String>,
    /// The headers that pages may send.
    pub headers: Vec<String>,
    /// The headers that pages may read.
    pub exposed_headers: Vec<String>,
    /// Whether the named origins may send cookies.
    pub credentials: bool,
    /// How long a browser may keep the answer to its preflight request.
    pub max_age_s: Option<u32>,
}

fn has_only(text: &str, marks: &[u8]) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_alphanumeric() || marks.contains(&it))
}

/// Whether a text is a name or a wildcard in lower case, or an IPv4 address.
pub fn is_host(text: &str) -> bool {
    let is_label = |it: &str| it.len() < 64 && has_only(it, b"-_") && it == it.to_ascii_lowercase();
    text.len() <= TEXT_MAX
        && text != OTHER_HOSTS
        && text.strip_prefix("*.").unwrap_or(text).split('.').all(is_label)
}

/// Checks the routes of one service or balancer.
///
/// # Errors
/// The first fault.
pub fn validate(routes: &[RouteSpec]) -> Result<(), SpecError> {
    let refuse = |reason: String| Err(SpecError::new("Routes", reason));
    if routes.len() > ROUTES_MAX {
        return refuse(format!("{} are more than the {ROUTES_MAX} allowed", routes.len()));
    }
    for (number, route) in routes.iter().enumerate() {
        let is_repeated = routes[..number].iter().any(|other| other.has_address_of(route));
        let fault = is_repeated.then_some("the route is given twice").or_else(|| route.fault());
        if let Some(fault) = fault.or((route.port == 0).then_some("the port must not be 0")) {
            let address = route.address();
            return refuse(format!(
                "{:?}: {fault}",
                &address[..address.floor_char_boundary(2 * TEXT_MAX)]
            ));
        }
    }
    Ok(())
}

impl RouteSpec {
    /// Host and path, which name the route.
    pub fn address(&self) -> String {
        let mark = match self.path_match {
            None => "",
            Some(PathMatch::Exact) => " (exact)",
            Some(PathMatch::Pattern) => " (pattern)",
        };
        format!("{}{}{mark}", self.host, self.path)
    }

    /// Whether it keeps some or all clients out.
    pub fn is_guarded(&self) -> bool {
        self.password_secret.is_some() || !self.clients.is_empty() || !self.closed.is_empty()
    }

    /// The name in its certificate.
    pub fn certificate_host(&self) -> &str {
        if self.host == ALL_HOSTS { OTHER_HOSTS } else { &self.host }
    }

    /// Whether both take the same requests.
    pub fn has_address_of(&self, other: &Self) -> bool {
        (&self.host, &self.path, self.path_match) == (&other.host, &other.path, other.path_match)
    }

    /// Its share of a spec's size, in bytes.
    pub(crate) fn size(&self) -> usize {
        let cors = self
            .cors
            .iter()
            .flat_map(|it| [&it.origins, &it.methods, &it.headers, &it.exposed_headers]);
        let headers = self.response_headers.iter().flat_map(|(name, value)| [name, value]);
        let texts = [&self.host, &self.path, &self.rewrite, &self.closed]
            .into_iter()
            .chain(cors.flatten())
            .chain(headers);
        texts.map(|it| it.len() + 8).sum::<usize>() + size_of_val(&self.clients[..])
    }

    /// Gives host and path their only valid spelling.
    pub(super) fn normalise(&mut self) {
        self.host = self.host.trim_end_matches('.').to_ascii_lowercase();
        if self.path_match.is_none() {
            self.path.truncate(self.path.trim_end_matches('/').len());
        }
    }

    /// Why the route is not valid, apart from its port.
    pub(super) fn fault(&self) -> Option<&'static str> {
        let is_segment = |it: &str| has_only(it, b"-._~@+") && it != "." && it != "..";
        let is_prefix = |path: &str| {
            path.is_empty()
                || path.strip_prefix('/').is_some_and(|it| it.split('/').all(is_segment))
        };
        let is_path = match self.path_match {
            None => is_prefix(&self.path),
            Some(PathMatch::Exact) => {
                !self.path.is_empty()
                    && is_prefix(self.path.strip_suffix('/').unwrap_or(&self.path))
            }
            Some(PathMatch::Pattern) => {
                self.path.starts_with('/') && self.path.bytes().all(|it| it.is_ascii_graphic())
            }
        };
        let is_header = |(name, value): (&String, &String)| {
            has_only(name, b"-_") && value.bytes().all(|it| it == b' ' || it.is_ascii_graphic())
        };
        let is_range =
            |it: &AddressRange| it.first <= it.last && it.first.is_ipv4() == it.last.is_ipv4();
        Some(if self.host != ALL_HOSTS && !is_host(&self.host) {
            "the host must be like shop.example.org or *.example.org, with international names as xn--…"
        } else if self.path.len() > TEXT_MAX || !is_path {
            "the path must be like /api/v1, with only letters, digits and - . _ ~ @ +"
        } else if self.clients.len() > ROUTES_MAX || !self.clients.iter().all(is_range) {
            "the clients must be at most 64 ranges of addresses, each from its lowest to its highest"
        } else if self.size() > BYTES_MAX {
            "the texts of a route must have at most 8 KiB"
        } else if !self.response_headers.iter().all(is_header) {
            "a header must be like X-Frame-Options:DENY"
        } else if self.weight.is_some_and(|it| it > 100) {
            "the weight must be from 0 to 100"
        } else if self.weight.is_some()
            && (self.password_secret.is_some() || !self.clients.is_empty())
        {
            "a route with a weight has the passwords and clients of the route without one"
        } else if self.certificate_secrets.len() > usize::from(self.host != ALL_HOSTS) * 2 {
            "a certificate needs a host, and comes from at most two secrets"
        } else if self.rate_per_minute == Some(0) || self.open_requests == Some(0) {
            "the rate must be at least 1"
        } else if self.timeout_ms.is_some_and(|ms| !(1..=TIMEOUT_MS_MAX).contains(&ms)) {
            "the timeout must be from 1ms to 7 days"
        } else {
            return None;
        })
    }
}
