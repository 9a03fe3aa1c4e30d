//! The name or address that a certificate is for.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::error::Error;

/// Domains that the public DNS never has (RFC 6761, 6762, 8375, and ICANN's `internal`).
const PRIVATE: [&str; 5] = ["local", "internal", "localhost", "invalid", "home.arpa"];

/// A name in lower case and without a final dot, `*.` and such a name, or an IP address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Host(String);

impl Host {
    /// Parses and normalises a host.
    ///
    /// # Errors
    /// When the text is neither a name nor an address. International names need their `xn--` form.
    pub fn parse(text: &str) -> Result<Self, Error> {
        if let Ok(address) = text.parse::<IpAddr>() {
            return Ok(Self(address.to_canonical().to_string()));
        }
        let host = Self(text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase());
        let is_label = |label: &str| {
            (1..=63).contains(&label.len())
                && label.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
        };
        let is_name = host.0.len() <= 253 && host.base().split('.').all(is_label);
        is_name.then_some(host).ok_or_else(|| Error::Host(text.to_owned()))
    }

    /// The normal form.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether an ACME CA can serve it. All others go to the local CA.
    pub fn is_public(&self) -> bool {
        self.address().is_none()
            && self.base().contains('.')
            && !self.0.contains('_')
            && !PRIVATE.iter().any(|domain| self.is_within(domain))
    }

    pub(crate) fn is_wildcard(&self) -> bool {
        self.0.starts_with("*.")
    }

    pub(crate) fn address(&self) -> Option<IpAddr> {
        self.0.parse().ok()
    }

    /// The name without the `*.` of a wildcard.
    pub(crate) fn base(&self) -> &str {
        self.0.strip_prefix("*.").unwrap_or(&self.0)
    }

    pub(crate) fn is_within(&self, domain: &str) -> bool {
        self.base().strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    }

    /// Whether a certificate with this name is valid for the host.
    pub(crate) fn is_covered_by(&self, name: &str) -> bool {
        let name = name.to_ascii_lowercase();
        let parent = self.0.split_once('.').map(|(_label, parent)| parent);
        let is_below = parent.is_some() && name.strip_prefix("*.") == parent;
        self.address().is_none() && (name == self.0 || is_below)
    }
}

impl TryFrom<String> for Host {
    type Error = Error;

    fn try_from(text: String) -> Result<Self, Error> {
        Self::parse(&text)
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
