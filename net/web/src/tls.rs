//! TLS connections to registries, with this machine's certificate authorities and those in the settings.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};

use ring::digest::{SHA256, digest};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, InvalidMessage, RootCertStore,
    SignatureScheme,
};
use tokio_rustls::TlsConnector;

/// The name of the error that the verifier reports if a server uses a CA certificate as its server certificate.
const AUTHORITY: &str = "CaUsedAsEndEntity";

/// The client side of TLS.
#[expect(missing_debug_implementations, reason = "the connector has none")]
pub struct Tls {
    pub(crate) connector: TlsConnector,
    /// Whether this machine has any certificate authorities.
    pub(crate) has_authorities: bool,
}

/// Creates a connector that trusts this machine's certificate authorities and those in the PEM files `added`.
/// Blocks on the disk.
pub fn connector(added: &[PathBuf]) -> io::Result<Tls> {
    let mut roots = RootCertStore::empty();
    let found = rustls_native_certs::load_native_certs();
    for error in &found.errors {
        tracing::warn!(%error, "cannot read this machine's CA certificates");
    }
    let mut trusted: BTreeSet<_> = found.certs.iter().map(|it| fingerprint(it)).collect();
    let (taken, _odd) = roots.add_parsable_certificates(found.certs);
    for path in added {
        let failed = |why: String| io::Error::other(format!("{}: {why}", path.display()));
        let text = fs::read(path).map_err(|error| failed(error.to_string()))?;
        for certificate in CertificateDer::pem_slice_iter(&text) {
            let certificate = certificate.map_err(|error| failed(error.to_string()))?;
            trusted.insert(fingerprint(&certificate));
            roots.add(certificate).map_err(|error| failed(error.to_string()))?;
        }
    }
    trusting(roots, trusted, taken > 0)
}

/// Trusts only the certificates in `pem`.
pub(crate) fn private(pem: &str) -> io::Result<Tls> {
    let (mut roots, mut trusted) = (RootCertStore::empty(), BTreeSet::new());
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(io::Error::other)?;
        trusted.insert(fingerprint(&certificate));
        roots.add(certificate).map_err(io::Error::other)?;
    }
    trusting(roots, trusted, true)
}

fn trusting(
    roots: RootCertStore,
    trusted: BTreeSet<[u8; 32]>,
    has_authorities: bool,
) -> io::Result<Tls> {
    #[expect(deprecated, reason = "the program has one library for cryptography")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?;
    let roots = Arc::new(roots);
    let config = match WebPkiServerVerifier::builder_with_provider(roots.clone(), provider).build()
    {
        Ok(verifier) => {
            let verifier = Arc::new(Verifier { verifier, trusted });
            config.dangerous().with_custom_certificate_verifier(verifier)
        }
        // Without any authority, no certificate is valid.
        Err(_no_roots) => config.with_root_certificates(roots),
    };
    let connector = TlsConnector::from(Arc::new(config.with_no_client_auth()));
    Ok(Tls { connector, has_authorities })
}

/// Explains why a server was refused. Suggests a remedy if the server's authority is unknown or the server has no
/// TLS.
pub fn explained(error: io::Error, has_authorities: bool) -> io::Error {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    match inner {
        // Without any authority there is no `Verifier`, which would have translated this error.
        Some(Error::InvalidCertificate(CertificateError::Other(why)))
            if format!("{why:?}").contains(AUTHORITY) =>
        {
            let unknown = Error::InvalidCertificate(CertificateError::UnknownIssuer);
            explained(io::Error::other(unknown), has_authorities)
        }
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) if !has_authorities => {
            io::Error::other(
                "its certificate is from an unknown authority, and this machine trusts none: \
                 install the package ca-certificates, and restart the daemon",
            )
        }
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => io::Error::other(
            "its certificate is from an unknown authority: add it to the authorities of this \
             machine, and restart the daemon",
        ),
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => io::Error::other(
            "it does not answer with TLS (permit a registry without TLS with `swarm registry \
             mirror HOST:PORT http://HOST:PORT`)",
        ),
        _other => error,
    }
}

/// Verifies certificates as usual, but also lets a server use a trusted CA certificate as its server certificate.
/// `openssl req -x509` creates such certificates, and many private registries use them.
#[derive(Debug)]
struct Verifier {
    verifier: Arc<WebPkiServerVerifier>,
    /// The digests of all trusted certificates.
    trusted: BTreeSet<[u8; 32]>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.verifier.verify_server_cert(leaf, chain, name, ocsp, now) {
            // The validity period need not be checked here, because the verifier reports this error only after it
            // has checked the period.
            Err(Error::InvalidCertificate(CertificateError::Other(why)))
                if format!("{why:?}").contains(AUTHORITY) =>
            {
                if !self.trusted.contains(&fingerprint(leaf)) {
                    return Err(CertificateError::UnknownIssuer.into());
                }
                verify_server_name(&ParsedCertificate::try_from(leaf)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier.verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}

fn fingerprint(certificate: &[u8]) -> [u8; 32] {
    digest(&SHA256, certificate).as_ref().try_into().expect("SHA-256 has 32 bytes")
}
