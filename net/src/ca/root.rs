//! The cluster's certificate authority: created at `swarm init`, held by managers only.
//!
//! The CA signs every well-formed certificate request. The caller decides which node may get which certificate.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData as _,
    SanType, SerialNumber,
};
use ring::digest::{SHA256, digest as hash};
use ring::rand::{SecureRandom, SystemRandom};
use rustls::pki_types::{CertificateDer, CertificateSigningRequestDer};
use swarm_model::id::{ClusterId, NodeId};
use swarm_model::node::Role;
use swarm_model::public_key::PublicKey;
use swarm_model::units::Timestamp;
use time::OffsetDateTime;
use zeroize::Zeroizing;

use super::certificate::{CLOCK_SKEW, NodeCertificate};
use super::{ClusterSecret, NodeKey, certificate, file};
use crate::Error;

/// Validity of the CA certificate. It is long because a site may have no operator who could renew the certificate.
const CA_VALIDITY: Duration = Duration::from_secs(20 * 365 * 24 * 3600);
const WHAT: &str = "cluster CA";
const REQUEST: &str = "certificate request";
const SHOWN: &str = "old certificate";

/// The certificate authority with its private key. Its debug form shows no key.
pub struct Root {
    cluster_id: ClusterId,
    created_at: Timestamp,
    certificate: Vec<u8>,
    key: NodeKey,
    issuer: Issuer<'static, KeyPair>,
}

/// The SHA-256 of a CA certificate (DER), which join tokens carry.
pub fn digest(ca_der: &[u8]) -> [u8; 32] {
    hash(&SHA256, ca_der).as_ref().try_into().expect("SHA-256 gives 32 bytes")
}

/// A certificate (DER) as PEM.
pub fn certificate_pem(der: &[u8]) -> String {
    let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_config(&pem::Pem::new("CERTIFICATE", der), config)
}

impl Root {
    /// Creates a new CA for `cluster_id`, valid for 20 years from `now`.
    ///
    /// # Errors
    /// When the system provides no randomness, or `now` is out of range.
    pub fn create(cluster_id: ClusterId, now: Timestamp) -> Result<Self, Error> {
        let key = NodeKey::generate()?;
        let certificate = authority(cluster_id, now)?
            .self_signed(&key.pair()?)
            .map_err(|error| Error::certificate(WHAT, error))?;
        Self::from_parts(certificate.der().to_vec(), key)
    }

    /// Creates the CA that replaces this CA. The new certificate always has a later date than the current
    /// certificate.
    ///
    /// # Errors
    /// The same as for [`Root::create`].
    pub fn successor(&self, now: Timestamp) -> Result<Self, Error> {
        Self::create(self.cluster_id, now.max(self.created_at.after(Duration::from_secs(1))))
    }

    /// Returns a cross-certificate (DER) for `next`, signed by this CA. With it, nodes that know only this CA can
    /// verify certificates that `next` issues.
    ///
    /// # Errors
    /// When the keys cannot be used.
    pub fn vouch(&self, next: &Self) -> Result<Vec<u8>, Error> {
        let mut params = authority(self.cluster_id, self.created_at)?;
        // The path length is unconstrained, because there may be further CAs between `next` and a node's
        // certificate.
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let signed = params
            .signed_by(&next.key.pair()?, &self.issuer)
            .map_err(|error| Error::certificate(WHAT, error))?;
        Ok(signed.der().to_vec())
    }

    fn from_parts(certificate: Vec<u8>, key: NodeKey) -> Result<Self, Error> {
        let parsed = certificate::parse(&certificate)?;
        let cluster_id = certificate::cluster_of(&parsed)?;
        let certified = certificate::ed25519(&parsed.public_key().subject_public_key.data)?;
        if !parsed.is_ca() || certified != key.public()? {
            return Err(Error::certificate(WHAT, "the certificate does not match the key"));
        }
        let issuer = Issuer::from_ca_cert_der(&CertificateDer::from(&certificate[..]), key.pair()?)
            .map_err(|error| Error::certificate(WHAT, error))?;
        let created_at = certificate::issued_at(&parsed);
        Ok(Self { cluster_id, created_at, certificate, key, issuer })
    }

    /// Writes any number of CAs to `path` atomically, with mode 0600. Blocks on the disk.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn save_all(all: &[Self], path: &Path) -> Result<(), Error> {
        let mut text = Zeroizing::new(String::new());
        all.iter().for_each(|root| text.push_str(&root.to_pem()));
        file::replace(path, &text)
    }

    /// Reads the output of [`Root::save_all`]. The list is empty if there is no file. Blocks on the disk.
    ///
    /// # Errors
    /// When the file is damaged.
    pub fn load_all(path: &Path) -> Result<Vec<Self>, Error> {
        if path.exists() { file::read(path, Self::all_from_pem) } else { Ok(Vec::new()) }
    }

    pub(crate) fn all_from_pem(text: &str) -> Result<Vec<Self>, Error> {
        let parts = pem::parse_many(text).map_err(|error| Error::certificate(WHAT, error))?;
        let (pairs, []) = parts.as_chunks::<2>() else {
            return Err(Error::certificate(WHAT, "a key or a certificate is missing"));
        };
        if pairs.is_empty() && !text.is_empty() {
            return Err(Error::certificate(WHAT, "the file has other contents"));
        }
        let read = |[key, certificate]: &[pem::Pem; 2]| {
            Self::from_parts(certificate.contents().to_vec(), NodeKey::from_pkcs8(key.contents())?)
        };
        pairs.iter().map(read).collect()
    }

    /// The cluster whose CA this is.
    pub fn cluster_id(&self) -> ClusterId {
        self.cluster_id
    }

    /// When the CA was created. The cluster was founded then or earlier.
    pub fn created_at(&self) -> Timestamp {
        self.created_at
    }

    /// The CA's certificate (DER), which every node holds.
    pub fn cert_der(&self) -> &[u8] {
        &self.certificate
    }

    /// The secret for join tokens. Only holders of the CA's key can derive it.
    pub fn token_secret(&self) -> ClusterSecret {
        ClusterSecret::from_bytes(self.key.derive("join tokens"))
    }

    /// The SHA-256 of the certificate.
    pub fn digest(&self) -> [u8; 32] {
        digest(&self.certificate)
    }

    /// Signs a certificate (DER) for the key in `request` (DER), valid from an hour before `now` until `now` plus
    /// `validity`. Names in the request are ignored.
    ///
    /// # Errors
    /// When the request is malformed, not signed by its own key, or not for an Ed25519 key.
    pub fn issue(
        &self,
        request: &[u8],
        node_id: NodeId,
        role: Role,
        now: Timestamp,
        validity: Duration,
    ) -> Result<Vec<u8>, Error> {
        let request = read_request(request)?;
        if *request.public_key.algorithm() != rcgen::PKCS_ED25519 {
            return Err(Error::certificate(REQUEST, "its key is not Ed25519"));
        }
        let mut params = CertificateParams::default();
        params.not_before = moment(now)? - CLOCK_SKEW;
        params.not_after = moment(now.after(validity))?;
        params.serial_number = Some(serial()?);
        let name = super::server_name(node_id);
        let name = name.try_into().map_err(|error| Error::certificate(REQUEST, error))?;
        params.subject_alt_names = vec![SanType::DnsName(name)];
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, node_id.to_string());
        params.distinguished_name.push(DnType::OrganizationName, self.cluster_id.to_string());
        params
            .distinguished_name
            .push(DnType::OrganizationalUnitName, certificate::role_word(role));
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let signed = params
            .signed_by(&request.public_key, &self.issuer)
            .map_err(|error| Error::certificate(REQUEST, error))?;
        Ok(signed.der().to_vec())
    }

    /// Authenticates a node that has no valid certificate, and returns the node id in `certificate` (DER). The
    /// certificate may have expired, but this CA must have signed it. `request` (DER) must be signed with the
    /// certificate's key.
    ///
    /// # Errors
    /// When the certificate or the request is malformed, another CA signed the certificate, or the keys differ.
    pub fn holder(&self, certificate: &[u8], request: &[u8]) -> Result<NodeId, Error> {
        let issuer = certificate::parse(&self.certificate)?;
        certificate::parse(certificate)?
            .verify_signature(Some(issuer.public_key()))
            .map_err(|_invalid| Error::certificate(SHOWN, "another CA has signed it"))?;
        holder(certificate, request).map(|(node, _key)| node)
    }

    /// Certificate and private key as PEM, for sending to other managers and for storing on disk.
    pub fn to_pem(&self) -> Zeroizing<String> {
        let key = Zeroizing::new(pem::encode(&pem::Pem::new("PRIVATE KEY", self.key.pkcs8())));
        let certificate = pem::encode(&pem::Pem::new("CERTIFICATE", &self.certificate[..]));
        Zeroizing::new(format!("{}{certificate}", *key))
    }

    /// Decodes the output of [`Root::to_pem`].
    ///
    /// # Errors
    /// When `text` is damaged, or the certificate and the key do not match.
    pub fn from_pem(text: &str) -> Result<Self, Error> {
        let parts = pem::parse_many(text).map_err(|error| Error::certificate(WHAT, error))?;
        match &parts[..] {
            [key, cert] if key.tag() == "PRIVATE KEY" && cert.tag() == "CERTIFICATE" => {
                Self::from_parts(cert.contents().to_vec(), NodeKey::from_pkcs8(key.contents())?)
            }
            _ => Err(Error::certificate(WHAT, "it must be one private key and one certificate")),
        }
    }

    /// Writes the CA to `path` atomically, with mode 0600. Blocks on the disk.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn save(&self, path: &Path) -> Result<(), Error> {
        file::replace(path, &self.to_pem())
    }

    /// Reads the CA from `path`. Blocks on the disk.
    ///
    /// # Errors
    /// When the file is missing or damaged.
    pub fn load(path: &Path) -> Result<Self, Error> {
        file::read(path, Self::from_pem)
    }
}

impl fmt::Debug for Root {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Root").field("cluster_id", &self.cluster_id).finish_non_exhaustive()
    }
}

/// The contents of a CA's certificate, except for its key.
fn authority(cluster_id: ClusterId, created_at: Timestamp) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::default();
    params.not_before = moment(created_at)? - CLOCK_SKEW;
    params.not_after = moment(created_at.after(CA_VALIDITY))?;
    params.serial_number = Some(serial()?);
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "swarm-ca");
    params.distinguished_name.push(DnType::OrganizationName, cluster_id.to_string());
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

/// Returns the node id and the key in `certificate` (DER), provided that `request` (DER) is signed with that key.
/// The certificate's signature is not checked. The caller must either compare the key with a known key, or use
/// [`Root::holder`] instead.
///
/// # Errors
/// When the certificate or the request is malformed, or the keys differ.
pub fn holder(certificate: &[u8], request: &[u8]) -> Result<(NodeId, PublicKey), Error> {
    let contents = NodeCertificate::read(certificate)?;
    if requested_key(request)? != contents.public_key {
        return Err(Error::certificate(SHOWN, "the request is signed with another key"));
    }
    Ok((contents.node_id, contents.public_key))
}

/// A random serial number. The first byte is chosen so that all serial numbers are positive and have the same
/// length.
fn serial() -> Result<SerialNumber, Error> {
    let mut bytes = [0; 16];
    SystemRandom::new().fill(&mut bytes).map_err(|_unspecified| {
        Error::certificate("serial number", "the system's random number generator failed")
    })?;
    if let Some(first) = bytes.first_mut() {
        *first = 0x40 | (*first & 0x3f);
    }
    Ok(SerialNumber::from(bytes.to_vec()))
}

/// Reads a request and checks that it is signed with its own key.
fn read_request(request: &[u8]) -> Result<CertificateSigningRequestParams, Error> {
    CertificateSigningRequestParams::from_der(&CertificateSigningRequestDer::from(request))
        .map_err(|error| Error::certificate(REQUEST, error))
}

/// The key that `request` (DER) asks to have certified. The request must be signed with that key.
///
/// # Errors
/// When the request is malformed, not signed by its own key, or not for an Ed25519 key.
pub fn requested_key(request: &[u8]) -> Result<PublicKey, Error> {
    certificate::ed25519(read_request(request)?.public_key.der_bytes())
}

fn moment(at: Timestamp) -> Result<OffsetDateTime, Error> {
    i64::try_from(at.as_millis() / 1000)
        .ok()
        .and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok())
        // The last year that X.509 can express.
        .filter(|moment| moment.year() <= 9999)
        .ok_or_else(|| Error::certificate("validity", "it lies beyond the year 9999"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(1_800_000_000_000);

    #[test]
    fn an_old_certificate_together_with_its_key_identifies_the_node() {
        let root = Root::create(ClusterId::from_raw(5), NOW).expect("created");
        let other = Root::create(ClusterId::from_raw(5), NOW).expect("created");
        let (node, key) = (NodeId::from_raw(9), NodeKey::generate().expect("randomness"));
        let request = key.request().expect("signed");
        let issue = |root: &Root| {
            root.issue(&request, node, Role::Worker, NOW, CLOCK_SKEW).expect("issued")
        };
        let certificate = issue(&root);
        assert_eq!(root.holder(&certificate, &request).expect("the keys match"), node);
        let why = |certificate: &[u8], request: &[u8]| {
            root.holder(certificate, request).expect_err("no proof").to_string()
        };
        let stolen = NodeKey::generate().expect("randomness").request().expect("signed");
        assert!(why(&certificate, &stolen).contains("another key"));
        assert!(why(&issue(&other), &request).contains("another CA"));
        assert!(why(root.cert_der(), &request).contains("certificate"));
    }
}
