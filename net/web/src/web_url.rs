//! Checks of the URLs, headers and CAs that users give. Errors never repeat a value, which may be a credential.

use std::fmt;

use http::{HeaderName, HeaderValue, Uri};
use swarm_model::percent::decode;

use crate::tls;

const TEXT_MAX: usize = 4096;
const AUTHORITIES_MAX: usize = 32 << 10;
/// The headers that describe the connection or the body.
const RESERVED: [&str; 6] = [
    "host",
    "connection",
    "content-length",
    "content-type",
    "content-encoding",
    "transfer-encoding",
];

/// A URL of any scheme. The debug form shows only its origin.
#[derive(Clone, PartialEq, Eq)]
pub struct WebUrl {
    /// In lower case.
    pub scheme: String,
    /// A name or an address, without brackets.
    pub host: String,
    /// The port, if the URL has one.
    pub port: Option<u16>,
    /// Path and query; at least `/`.
    pub path: String,
    /// User and password, decoded.
    pub login: Option<(String, String)>,
}

impl fmt::Debug for WebUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.origin())
    }
}

impl WebUrl {
    /// Parses a URL.
    ///
    /// # Errors
    /// A sentence about the expected form.
    pub fn parse(text: &str) -> Result<Self, String> {
        Self::read(text).ok_or_else(|| {
            "the URL is invalid: write SCHEME://[USER:PASSWORD@]HOST[:PORT][/PATH], with special characters \
             percent-encoded"
                .to_owned()
        })
    }

    fn read(text: &str) -> Option<Self> {
        let uri: Uri = (text.len() <= TEXT_MAX).then_some(text)?.parse().ok()?;
        let (authority, host) = (uri.authority()?.as_str(), uri.host()?);
        let (login, server) = authority.rsplit_once('@').unwrap_or(("", authority));
        let port = match server.strip_prefix(host)? {
            "" => None,
            _port => Some(uri.port_u16().filter(|port| *port > 0)?),
        };
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let query = uri.query().map(|it| format!("?{it}")).unwrap_or_default();
        Some(Self {
            scheme: uri.scheme_str()?.to_ascii_lowercase(),
            host: Some(host.trim_matches(['[', ']'])).filter(|it| !it.is_empty())?.to_owned(),
            port,
            path: format!("{}{query}", uri.path()),
            login: (!login.is_empty()).then(|| (decode(user), decode(password))),
        })
    }

    /// Scheme, host and port: the part that may be shown.
    pub fn origin(&self) -> String {
        let Self { scheme, host, .. } = self;
        let port = self.port.map(|it| format!(":{it}")).unwrap_or_default();
        if host.contains(':') {
            format!("{scheme}://[{host}]{port}")
        } else {
            format!("{scheme}://{host}{port}")
        }
    }
}

/// Checks a header that a user adds to requests.
///
/// # Errors
/// A sentence about what is wrong.
pub fn check_header(name: &str, value: &str) -> Result<(), String> {
    let Some(name) = name.parse::<HeaderName>().ok().filter(|_| name.len() <= 128) else {
        return Err("the name of a header is invalid: use letters, digits and '-'".to_owned());
    };
    if RESERVED.contains(&name.as_str()) {
        return Err(format!("the header {name} cannot be changed"));
    }
    if value.len() > TEXT_MAX || HeaderValue::from_bytes(value.as_bytes()).is_err() {
        return Err(format!("the header {name} must be one line of at most {TEXT_MAX} bytes"));
    }
    Ok(())
}

/// Checks CA certificates. An empty text is valid.
///
/// # Errors
/// A sentence about the expected form.
pub fn check_authorities(pem: &str) -> Result<(), String> {
    let is_pem = pem.len() <= AUTHORITIES_MAX && pem.contains("BEGIN CERTIFICATE");
    if pem.is_empty() || is_pem && tls::private(pem).is_ok() {
        return Ok(());
    }
    Err("the CAs must be certificates in PEM form, of at most 32 KiB".to_owned())
}
