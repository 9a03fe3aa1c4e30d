//! The cluster's own CA for HTTP routes. It has nothing to do with the CA of the mesh.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyUsagePurpose,
};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use swarm_model::units::Timestamp;
use time::OffsetDateTime;

use crate::certificate::{Certificate, Identity};
use crate::error::Error;
use crate::record::{Issued, Record};
use crate::secret::{Secret, new_key};

const LIFETIME: Duration = Duration::from_hours(365 * 24);
/// For clients whose clocks are behind. With the lifetime, it stays below the 398 days that browsers allow.
const BACKDATED: Duration = Duration::from_hours(30 * 24);
/// The start of 2026. A clock that shows an earlier time has not been set.
const EARLIEST: Timestamp = Timestamp::from_millis(1_767_225_600_000);

/// A P-256 CA.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct LocalCa {
    /// The certificate that clients trust, as PEM.
    pub root: String,
    /// Its key.
    pub key: Secret,
}

impl LocalCa {
    /// Makes a CA, which lists of trusted CAs show as `name`. It is valid at all times, so it needs no clock.
    pub fn generate(name: &str) -> Self {
        let (mut params, key) = (CertificateParams::default(), new_key());
        params.distinguished_name = common_name(name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.not_before = OffsetDateTime::UNIX_EPOCH;
        params.not_after = rcgen::date_time_ymd(9999, 12, 31);
        let root = params.self_signed(&key).expect("a new key can sign").pem();
        Self { root, key: Secret::of(&key) }
    }

    /// Does [`Due::Sign`](crate::Due::Sign).
    ///
    /// # Errors
    /// When this CA is damaged, or the clock is beyond the year 9999.
    pub fn sign(&self, record: &Record, now: Timestamp) -> Result<Record, Error> {
        let ca_key = self.key.key().map_err(Error::certificate)?;
        let issuer = Issuer::from_ca_cert_pem(&self.root, ca_key).map_err(Error::certificate)?;

        let now = now.max(EARLIEST);
        let mut params =
            CertificateParams::new([record.host.to_string()]).map_err(Error::certificate)?;
        // The host may be longer than a common name, and clients read only the alternative names.
        params.distinguished_name = common_name("swarm route");
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        params.not_after = date(now.after(LIFETIME))?;
        params.not_before = date(now)? - BACKDATED;

        let key = new_key();
        let chain = params.signed_by(&key, &issuer).map_err(Error::certificate)?.pem();
        let identity = Identity { chain, key: Secret::of(&key) };
        let certificate = Certificate::read(identity, &record.host)?;
        Ok(Record { local: Some(Issued { certificate, issuer: self.id() }), ..record.clone() })
    }

    /// When a certificate has to be replaced. A time that has passed means now.
    pub(crate) fn renewal(&self, issued: Option<&Issued>, now: Timestamp) -> Timestamp {
        match issued.filter(|it| it.issuer == self.id()).map(|it| &it.certificate) {
            None => now,
            // A clock that was ahead has signed it. A clock that is not set must not undo the work of a right one.
            Some(certificate) if (EARLIEST..certificate.not_before).contains(&now) => now,
            Some(certificate) => certificate.not_before.after(BACKDATED + LIFETIME / 2),
        }
    }

    fn id(&self) -> String {
        let digest = digest(&SHA256, self.root.as_bytes());
        digest.as_ref()[..8].iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

fn common_name(name: &str) -> DistinguishedName {
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, name);
    subject
}

fn date(time: Timestamp) -> Result<OffsetDateTime, Error> {
    OffsetDateTime::from_unix_timestamp((time.as_millis() / 1000).cast_signed())
        .map_err(Error::certificate)
}
