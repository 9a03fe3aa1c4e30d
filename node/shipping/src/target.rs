//! The secret part of a sink's settings, and its rules.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use swarm_model::log_sink::LogFormat;
use swarm_web::{WebUrl, check_authorities, check_header};

const HEADERS_MAX: usize = 16;
/// Maximum number of characters that are quoted from an answer.
const QUOTE_MAX: usize = 200;

/// How to reach a sink. The debug form shows nothing.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Target {
    /// The URL, which may have a login.
    pub url: String,
    /// HTTP headers, by their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// The CAs of the server, PEM. If empty, those of each node's machine apply.
    pub authorities: String,
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Target(redacted)")
    }
}

impl Target {
    /// Checks the target, and returns its parsed URL.
    ///
    /// # Errors
    /// A sentence that repeats no credential.
    pub fn check(&self, format: LogFormat) -> Result<WebUrl, String> {
        let schemes = if format == LogFormat::Syslog { "tcp, tls or udp" } else { "https or http" };
        let url = WebUrl::parse(&self.url).map_err(|why| format!("{why}; SCHEME is {schemes}"))?;
        let (scheme, is_syslog) = (url.scheme.as_str(), format == LogFormat::Syslog);
        let fault = if is_syslog && !["tcp", "tls", "udp"].contains(&scheme) {
            "the URL of a syslog server begins with tcp://, tls:// or udp://"
        } else if is_syslog && (url.login.is_some() || url.path != "/" || !self.headers.is_empty())
        {
            "syslog has no login, path or headers"
        } else if !is_syslog && !["http", "https"].contains(&scheme) {
            "the URL of an OTLP or Loki server begins with https:// or http://"
        } else if self.headers.len() > HEADERS_MAX {
            "a log sink has at most 16 headers"
        } else {
            self.headers.iter().try_for_each(|(name, value)| check_header(name, value))?;
            return check_authorities(&self.authorities).map(|()| url);
        };
        Err(fault.to_owned())
    }

    /// The URL for requests. The protocol's usual path is added to a URL without one. OTLP's convention also adds
    /// it to a base path.
    pub(crate) fn endpoint(&self, format: LogFormat) -> String {
        let (base, query) = self.url.split_at(self.url.find(['?', '#']).unwrap_or(self.url.len()));
        let base = base.trim_end_matches('/');
        match format {
            LogFormat::Loki if base.matches('/').count() == 2 => {
                format!("{base}/loki/api/v1/push{query}")
            }
            LogFormat::Otlp if !base.ends_with("/v1/logs") => format!("{base}/v1/logs{query}"),
            LogFormat::Loki | LogFormat::Otlp | LogFormat::Syslog => self.url.clone(),
        }
    }

    /// The start of a server's answer as one line, without the credentials that the server may have repeated.
    pub(crate) fn quote(&self, url: &WebUrl, answer: &str) -> String {
        let in_headers = self.headers.values().flat_map(|it| it.split(' '));
        let in_path = url.path.split(['/', '?', '&', '=']).filter(|it| it.len() > 4);
        let in_login = url.login.iter().flat_map(|it| [it.0.as_str(), it.1.as_str()]);
        let secrets: Vec<_> =
            in_headers.chain(in_path).chain(in_login).flat_map(str::split_whitespace).collect();
        let mut previous = "";
        let words = answer.split_whitespace().take(QUOTE_MAX).map(|word| {
            let is_login = std::mem::replace(&mut previous, word).ends_with("Basic");
            if is_login || secrets.iter().any(|it| word.contains(it)) { "…" } else { word }
        });
        words
            .collect::<Vec<_>>()
            .join(" ")
            .chars()
            .filter(|it| !it.is_control())
            .take(QUOTE_MAX)
            .collect()
    }
}
