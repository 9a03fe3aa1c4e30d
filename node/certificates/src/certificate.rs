//! A certificate that fits its key and its host. Whether clients trust its issuer is not checked.

use std::net::IpAddr;
use std::time::Duration;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};
use swarm_model::units::Timestamp;
use x509_parser::prelude::{ASN1Time, GeneralName, parse_x509_certificate};

use crate::error::Error;
use crate::host::Host;
use crate::secret::Secret;

/// A chain of certificates and its private key, as PEM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Identity {
    /// The server's certificate, followed by those of its issuers.
    pub chain: String,
    /// The key.
    pub key: Secret,
}

/// An identity with its period of validity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Certificate {
    /// What a proxy serves.
    pub identity: Identity,
    /// The start of its validity.
    pub not_before: Timestamp,
    /// The end of its validity.
    pub not_after: Timestamp,
}

impl Certificate {
    /// Checks an identity that a user has supplied or a CA has issued. It may have expired.
    ///
    /// # Errors
    /// When it cannot be read, belongs to another key, or is not for `host`.
    pub fn read(identity: Identity, host: &Host) -> Result<Self, Error> {
        let leaf = leaf(&identity)?;
        let (_rest, parsed) = parse_x509_certificate(&leaf).map_err(Error::certificate)?;

        let names = parsed.subject_alternative_name().map_err(Error::certificate)?;
        let names = names.map(|it| it.value.general_names.as_slice()).unwrap_or_default();
        if !names.iter().any(|name| covers(name, host)) {
            return Err(Error::certificate(format!("it is not for {host}")));
        }

        // The parser's errors may quote the key.
        let key = PrivateKeyDer::from_pem_slice(identity.key.0.as_bytes())
            .or(Err(Error::certificate("its key is not PEM, or has a passphrase")))?;
        #[expect(deprecated, reason = "the program has one library for cryptography")]
        let keys = rustls::crypto::ring::default_provider().key_provider;
        let key = keys.load_private_key(key).map_err(Error::certificate)?;
        if CertifiedKey::new(vec![leaf.clone()], key).keys_match().is_err() {
            return Err(Error::certificate("it belongs to another key"));
        }

        let time =
            |it: ASN1Time| Timestamp::from_millis(it.timestamp().max(0).unsigned_abs() * 1000);
        let validity = parsed.validity();
        let (not_before, not_after) = (time(validity.not_before), time(validity.not_after));
        Ok(Self { identity, not_before, not_after })
    }

    /// The time at which `parts` of `whole` of the lifetime have passed.
    pub(crate) fn after_share(&self, parts: u32, whole: u32) -> Timestamp {
        let lifetime: Duration = self.not_after.since(self.not_before);
        self.not_before.after(lifetime * parts / whole)
    }
}

/// The server's certificate, if the whole chain is PEM.
pub(crate) fn leaf(identity: &Identity) -> Result<CertificateDer<'static>, Error> {
    let chain: Result<Vec<_>, _> =
        CertificateDer::pem_slice_iter(identity.chain.as_bytes()).collect();
    let first = chain.ok().and_then(|chain| chain.into_iter().next());
    first.ok_or_else(|| Error::certificate("its chain is not PEM"))
}

fn covers(name: &GeneralName<'_>, host: &Host) -> bool {
    match (name, host.address()) {
        (GeneralName::DNSName(name), _) => host.is_covered_by(name),
        (GeneralName::IPAddress(bytes), Some(IpAddr::V4(own))) => **bytes == own.octets(),
        (GeneralName::IPAddress(bytes), Some(IpAddr::V6(own))) => **bytes == own.octets(),
        _other => false,
    }
}
