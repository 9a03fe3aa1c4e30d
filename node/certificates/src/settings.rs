//! What the user has declared. Nothing here has a default, so no server is asked unless a setting names it.

use std::net::{IpAddr, SocketAddr};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use swarm_web::{WebUrl, check_authorities};

use crate::certificate::Certificate;
use crate::error::Error;
use crate::host::Host;
use crate::record::Method;
use crate::secret::Secret;

/// The settings of ACME. Using them accepts the CA's terms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Settings {
    /// The URL of the CA's directory.
    pub directory: String,
    /// The CAs that are trusted for that URL, as PEM. Empty for those of the machine.
    pub authorities: String,
    /// The contact of the account. May be empty.
    pub email: String,
    /// For CAs that require an external account.
    pub binding: Option<Binding>,
    /// The recursive DNS servers. Without any, names are not checked before an order, and DNS-01 fails.
    pub resolvers: Vec<SocketAddr>,
    /// The domains of the DNS provider. They and the names below them use DNS-01.
    pub dns_domains: Vec<Host>,
}

/// An external account binding (RFC 8555, 7.3.4).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Binding {
    /// The id of the key.
    pub id: String,
    /// The HMAC key in base64url, as CAs hand it out.
    pub key: Secret,
}

/// What is wanted for one host.
#[derive(Debug, Clone, Copy)]
pub struct Demand<'a> {
    /// Whether a route has the host.
    pub is_routed: bool,
    /// The user's own certificate.
    pub supplied: Option<&'a Certificate>,
    /// `None` if ACME is off for the cluster or for this host.
    pub acme: Option<&'a Settings>,
}

impl Settings {
    /// Checks the settings without asking any server.
    ///
    /// # Errors
    /// Names the first invalid setting.
    pub fn check(&self) -> Result<(), Error> {
        let invalid = |reason| Error::setting("the ACME directory", reason);
        let url = WebUrl::parse(&self.directory).map_err(invalid)?;
        let is_loopback = url.host.parse().is_ok_and(|it: IpAddr| it.is_loopback());
        if url.scheme != "https" && !(url.scheme == "http" && is_loopback) {
            return Err(invalid("its URL must begin with https://".to_owned()));
        }
        check_authorities(&self.authorities).map_err(|it| Error::setting("the ACME root", it))?;
        if !self.email.is_empty() && (!self.email.contains('@') || self.email.contains([' ', ',']))
        {
            return Err(Error::setting("the ACME contact", "write one e-mail address"));
        }
        self.binding.iter().try_for_each(|binding| binding.bytes().map(drop))
    }

    /// The challenges to try for a host, in their order.
    pub(crate) fn methods(&self, host: &Host) -> Vec<Method> {
        if self.dns_domains.iter().any(|domain| host.is_within(domain.base())) {
            vec![Method::Dns]
        } else if host.is_wildcard() {
            Vec::new()
        } else {
            vec![Method::Http, Method::Alpn]
        }
    }
}

impl Binding {
    pub(crate) fn bytes(&self) -> Result<Vec<u8>, Error> {
        let text = self.key.0.trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
        let bytes = URL_SAFE_NO_PAD.decode(text).ok().filter(|bytes| !bytes.is_empty());
        bytes.ok_or_else(|| Error::setting("the key of the external account", "it is not base64"))
    }
}

impl<'a> Demand<'a> {
    /// The settings, if the host's certificate should come from ACME.
    pub(crate) fn acme_for(&self, host: &Host) -> Option<&'a Settings> {
        self.acme.filter(|_| self.is_routed && self.supplied.is_none() && host.is_public())
    }
}
