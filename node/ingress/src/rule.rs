//! What a user declares about a route: which requests it takes, and what happens to them. Plain data.

use serde::{Deserialize, Serialize};
use swarm_model::traffic::AddressRange;

/// The conditions that a request must all meet.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Match {
    /// A name or an IP address. `*.example.org` stands for one more label, and an empty text for every host.
    pub host: String,
    /// The path.
    pub path: Path,
    /// The method; `None` for all.
    pub method: Option<String>,
    /// Headers with their exact values.
    pub headers: Vec<(String, String)>,
    /// Query parameters with their exact values. Of a repeated parameter, the first counts.
    pub query: Vec<(String, String)>,
}

/// A condition on the normalised path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Path {
    /// These whole segments, and all paths below them.
    Prefix(String),
    /// Only this path.
    Exact(String),
    /// A regular expression for the beginning of the path. It ignores case, as in ingress-nginx.
    Pattern(String),
}

impl Default for Path {
    fn default() -> Self {
        Self::Prefix("/".to_owned())
    }
}

/// What happens to the requests of a route, in the order of the fields.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Filters {
    /// Filters of the route's source that have no translation. The route then answers 503.
    pub unsupported: Vec<String>,
    /// The only clients; empty for all.
    pub clients: Vec<AddressRange>,
    /// When a request without TLS is redirected.
    pub https: Https,
    /// Limits the requests of each client on each node.
    pub rate: Option<Rate>,
    /// Maximum number of open requests of each client on each node.
    pub open_requests: Option<u32>,
    /// Lets pages of other origins use the route.
    pub cors: Option<Cors>,
    /// Maximum size of a request's body.
    pub body_bytes: Option<u64>,
    /// Asks for a password.
    pub basic_auth: Option<BasicAuth>,
    /// Asks the route's [authoriser](crate::table::Route::authoriser) about each request.
    pub forward_auth: Option<ForwardAuth>,
    /// Answers with a redirect, and reaches no task.
    pub redirect: Option<Redirect>,
    /// Changes the path that the task sees.
    pub rewrite: Option<Rewrite>,
    /// Headers that are set in the request. An empty value removes the header.
    pub request_headers: Vec<(String, String)>,
    /// The name of a cookie that leads a client back to its task.
    pub sticky_cookie: Option<String>,
    /// Headers that are set in the response. An empty value removes the header.
    pub response_headers: Vec<(String, String)>,
    /// Whether text is compressed for the clients that accept gzip.
    pub gzip: bool,
    /// How long a request may be silent, if not as long as [the default](crate::table::Timeouts::silence_ms).
    pub silence_ms: Option<u64>,
}

/// When a request without TLS is redirected to HTTPS.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Https {
    /// Once the host has a certificate that browsers trust.
    #[default]
    IfTrusted,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// A token bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Rate {
    /// The average number of requests a minute.
    pub per_minute: u32,
    /// The number of requests that may come at once.
    pub burst: u32,
}

/// Cross-origin resource sharing.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Cors {
    /// Origins like `https://app.example.org`, or `*` for all.
    pub origins: Vec<String>,
    /// The methods that pages may use.
    pub methods: Vec<String>,
    /// The headers that pages may send.
    pub headers: Vec<String>,
    /// The headers that pages may read.
    pub exposed: Vec<String>,
    /// Whether the named origins may send cookies. `*` never may.
    pub credentials: bool,
    /// How long a browser may keep the answer to its preflight request.
    pub max_age_s: Option<u32>,
}

/// HTTP's basic authentication.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BasicAuth {
    /// The name that browsers show.
    pub realm: String,
    /// The content of a file of `htpasswd`.
    pub users: String,
}

impl std::fmt::Debug for BasicAuth {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BasicAuth").field("realm", &self.realm).finish_non_exhaustive()
    }
}

/// A service decides about each request. Any status but 2xx goes to the client, with its headers and body.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ForwardAuth {
    /// The path and query at which the service decides.
    pub path: String,
    /// The headers that are copied from its response to the request. Clients cannot send them.
    pub headers: Vec<String>,
}

/// A redirect. It keeps the parts of the address that it does not name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Redirect {
    /// 301, 302, 303, 307 or 308.
    pub status: u16,
    /// Scheme, host and port, like `https://www.example.org`.
    pub origin: Option<String>,
    /// The new path.
    pub path: Option<Rewrite>,
}

/// A new path. The query stays.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rewrite {
    /// Replaces the part that has matched.
    Prefix(String),
    /// Replaces the whole path. `$1` to `$9` stand for the groups of a [pattern](Path::Pattern).
    Whole(String),
}
