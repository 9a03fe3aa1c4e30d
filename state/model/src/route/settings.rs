//! The settings that all routes of a cluster share.

use serde::{Deserialize, Serialize};

use crate::spec_error::{SpecError, at_most};

/// The settings of HTTP routes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct RoutingSpec {
    /// The port of the nodes for HTTP; 80 by default.
    pub http_port: Option<u16>,
    /// The port of the nodes for HTTPS; 443 by default.
    pub https_port: Option<u16>,
    /// The contact of the ACME account. It turns ACME on, and accepts the terms of the CA.
    pub acme_email: String,
    /// The URL of the ACME directory; that of Let's Encrypt by default.
    pub acme_directory: String,
    /// The CAs that are trusted for that URL, as PEM; those of the managers' machines by default.
    pub acme_authorities: String,
    /// Each change of this number replaces the local CA, the ACME account and the keys of all hosts.
    pub key_generation: u32,
}

impl RoutingSpec {
    /// The ports for HTTP and for HTTPS.
    pub fn ports(&self) -> [u16; 2] {
        [self.http_port.unwrap_or(80), self.https_port.unwrap_or(443)]
    }

    /// The URL of the ACME directory; `None` if ACME is off.
    pub fn directory(&self) -> Option<&str> {
        match (self.acme_email.as_str(), self.acme_directory.as_str()) {
            ("", _) => None,
            (_, "") => Some("https://acme-v02.api.letsencrypt.org/directory"),
            (_, directory) => Some(directory),
        }
    }

    pub(crate) fn validate(&self) -> Result<(), SpecError> {
        let refuse =
            |field: &str, reason: &str| Err(SpecError::new(&format!("Routing.{field}"), reason));
        let ([http, https], email) = (self.ports(), &self.acme_email);
        if http == 0 || https == 0 || http == https {
            return refuse("HttpsPort", "HTTP and HTTPS need two different ports other than 0");
        }
        let is_address = email
            .split_once('@')
            .is_some_and(|(user, host)| !user.is_empty() && host.contains('.'));
        if !(is_address || email.is_empty()) || email.contains(|it: char| it <= ' ' || it == ',') {
            return refuse("AcmeEmail", "must be one address like ops@example.org");
        }
        if !(self.acme_directory.is_empty() || self.acme_directory.starts_with("https://")) {
            return refuse("AcmeDirectory", "must begin with https://");
        }
        at_most("Routing.AcmeEmail", email, 254)?;
        at_most("Routing.AcmeDirectory", &self.acme_directory, 1 << 10)?;
        at_most("Routing.AcmeAuthorities", &self.acme_authorities, 32 << 10)
    }
}
