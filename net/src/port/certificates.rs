//! The certificates of the port. Their keys are P-256, because browsers do not accept Ed25519.
//!
//! They are valid at any date, so a wrong clock never fails a handshake. Credentials expire in the cluster's state
//! instead. The certificates have the extensions that OpenSSL's strict mode requires, as in Python 3.13.

use std::collections::VecDeque;
use std::fmt;
use std::sync::{Mutex, PoisonError};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use swarm_model::id::ClusterId;
use time::OffsetDateTime;
use zeroize::Zeroizing;

use crate::Error;

/// A name in the certificate of every manager, so that clients can use any address.
pub const SERVER_NAME: &str = "api.swarm";
/// Maximum number of server certificates that are kept for further connections.
const ISSUED_MAX: usize = 64;

/// Certificates, the holder's first, and the holder's key.
pub(super) type Chain = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

pub(super) fn invalid(error: impl ToString) -> Error {
    Error::certificate("certificate of the API port", error)
}

/// The CA's key also signs tokens, which need this curve.
fn new_key() -> Result<KeyPair, Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(invalid)
}

/// The CA that signs the certificates of the managers' ports, and nothing else.
pub struct Authority {
    certificate: Vec<u8>,
    issuer: Issuer<'static, KeyPair>,
    /// The certificates for recent names, the latest first.
    issued: Mutex<VecDeque<(Vec<String>, Chain)>>,
}

impl Authority {
    /// Creates the CA with this `number`. With a `former` CA, also returns the bridge (DER): a certificate through
    /// which the clients of the former CA trust the new one.
    ///
    /// # Errors
    /// When the system provides no randomness.
    pub fn create(
        cluster: ClusterId,
        number: u64,
        former: Option<&Self>,
    ) -> Result<(Self, Option<Vec<u8>>), Error> {
        let (mut params, key) = (CertificateParams::default(), new_key()?);
        params.distinguished_name.push(DnType::CommonName, format!("swarm-api-ca-{number}"));
        params.distinguished_name.push(DnType::OrganizationName, cluster.to_string());
        params.not_before = OffsetDateTime::UNIX_EPOCH;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.self_signed(&key).map_err(invalid)?.der().to_vec();
        let bridge = former.map(|former| params.signed_by(&key, &former.issuer));
        let bridge = bridge.transpose().map_err(invalid)?.map(|it| it.der().to_vec());
        Ok((
            Self { certificate, issuer: Issuer::new(params, key), issued: Mutex::default() },
            bridge,
        ))
    }

    /// Reads what [`Self::certificate`] and [`Self::key`] return.
    ///
    /// # Errors
    /// When either is malformed.
    pub fn open(certificate: &[u8], key: &[u8]) -> Result<Self, Error> {
        let key = KeyPair::try_from(key).map_err(invalid)?;
        let issuer = Issuer::from_ca_cert_der(&certificate.into(), key).map_err(invalid)?;
        Ok(Self { certificate: certificate.to_vec(), issuer, issued: Mutex::default() })
    }

    /// The certificate, DER.
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// The private key, PKCS #8.
    pub fn key(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(self.issuer.key().serialize_der())
    }

    /// A key and a certificate for a server with these host names and addresses. The same names get the same
    /// certificate, because a browser's exception applies to one certificate.
    pub(super) fn issue(&self, names: Vec<String>) -> Result<Chain, Error> {
        let mut issued = self.issued.lock().unwrap_or_else(PoisonError::into_inner);
        let known = issued.iter().position(|it| it.0 == names).and_then(|at| issued.remove(at));
        let (chain, key) = known.map_or_else(|| self.sign(names.clone()), |it| Ok(it.1))?;
        issued.push_front((names, (chain.clone(), key.clone_key())));
        issued.truncate(ISSUED_MAX);
        Ok((chain, key))
    }

    fn sign(&self, names: Vec<String>) -> Result<Chain, Error> {
        let (params, key) = leaf(SERVER_NAME, names, ExtendedKeyUsagePurpose::ServerAuth)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(invalid)?;
        Ok((vec![certificate.into()], PrivatePkcs8KeyDer::from(key.serialize_der()).into()))
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Authority(redacted)")
    }
}

fn leaf(
    name: &str,
    mut names: Vec<String>,
    purpose: ExtendedKeyUsagePurpose,
) -> Result<(CertificateParams, KeyPair), Error> {
    names.push(name.to_owned());
    names.sort();
    names.dedup();
    let mut params = CertificateParams::new(names).map_err(invalid)?;
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = OffsetDateTime::UNIX_EPOCH;
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![purpose];
    Ok((params, new_key()?))
}

/// A private key and its certificate, both PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyAndCertificate {
    /// The private key.
    pub key: String,
    /// The certificate.
    pub certificate: String,
}

impl KeyAndCertificate {
    /// A new key for a client. The certificate is self-signed, because a server looks only at the key.
    ///
    /// # Errors
    /// When the system provides no randomness.
    pub fn for_client() -> Result<Self, Error> {
        Self::self_signed("swarm-client", Vec::new(), ExtendedKeyUsagePurpose::ClientAuth)
    }

    /// A new key for a server whose clients trust this very certificate. `aliases` are names or addresses.
    ///
    /// # Errors
    /// When the system provides no randomness.
    pub fn for_server(name: &str, aliases: Vec<String>) -> Result<Self, Error> {
        Self::self_signed(name, aliases, ExtendedKeyUsagePurpose::ServerAuth)
    }

    fn self_signed(
        name: &str,
        aliases: Vec<String>,
        purpose: ExtendedKeyUsagePurpose,
    ) -> Result<Self, Error> {
        let (params, key) = leaf(name, aliases, purpose)?;
        let certificate = params.self_signed(&key).map_err(invalid)?.pem();
        Ok(Self { key: key.serialize_pem(), certificate })
    }

    pub(super) fn chain(&self) -> Result<Chain, Error> {
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes()).map_err(invalid)?;
        Ok((vec![from_pem(&self.certificate)?], key))
    }
}

impl fmt::Debug for KeyAndCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyAndCertificate(redacted)")
    }
}

pub(super) fn from_pem(certificate: &str) -> Result<CertificateDer<'static>, Error> {
    CertificateDer::from_pem_slice(certificate.as_bytes()).map_err(invalid)
}

/// The public key (`SubjectPublicKeyInfo`, DER) in a PEM certificate.
///
/// # Errors
/// When the certificate is malformed.
pub fn public_key(certificate: &str) -> Result<Vec<u8>, Error> {
    public_key_of_der(&from_pem(certificate)?)
}

/// Uses the parser that also checks the handshake's signature, so that both see the same key.
pub(super) fn public_key_of_der(certificate: &CertificateDer<'_>) -> Result<Vec<u8>, Error> {
    let parsed = rustls::server::ParsedCertificate::try_from(certificate).map_err(invalid)?;
    Ok(parsed.subject_public_key_info().to_vec())
}
