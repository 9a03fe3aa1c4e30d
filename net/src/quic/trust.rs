//! Decides which certificates the mesh accepts. A certificate must be signed by the cluster's CA, must not have
//! expired, and must have the key that is recorded for its node.
//!
//! The start of a certificate's validity is not checked. The CA signs only certificates that are valid
//! immediately, so a certificate "from the future" only shows that this machine's clock is behind.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error as TlsError, RootCertStore,
    SignatureScheme,
};
use swarm_model::units::Timestamp;

use crate::Error;
use crate::ca::certificate::NodeCertificate;
use crate::provider;
use crate::rpc::admission::is_impostor;
use crate::transport::{Members, Membership};

const WHAT: &str = "cluster CA";
/// The error for a certificate whose key differs from the key that is recorded for its node. The other end gets
/// the alert `access_denied`.
const OTHER_KEY: TlsError =
    TlsError::InvalidCertificate(CertificateError::ApplicationVerificationFailure);

/// The time at which `leaf` is checked: `now`, or the certificate's issue time if that is later.
pub(super) fn judged_at(leaf: &CertificateDer<'_>, now: UnixTime) -> UnixTime {
    NodeCertificate::read(leaf).map_or(now, |read| now.max(unix(read.issued_at)))
}

pub(super) fn unix(at: Timestamp) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(at.as_millis()))
}

/// Whether one of `roots` has signed the first certificate of `chain`, directly or through the rest of the chain.
pub(super) fn is_signed(
    chain: &[CertificateDer<'_>],
    roots: &RootCertStore,
    now: UnixTime,
) -> bool {
    let Some((leaf, others)) = chain.split_first() else { return false };
    let Ok(parsed) = ParsedCertificate::try_from(leaf) else { return false };
    let (now, all) = (judged_at(leaf, now), provider().signature_verification_algorithms.all);
    verify_server_cert_signed_by_trust_anchor(&parsed, roots, others, now, all).is_ok()
}

fn is_of_another_ca<T>(result: &Result<T, TlsError>) -> bool {
    use CertificateError::{BadSignature, UnknownIssuer};
    matches!(result, Err(TlsError::InvalidCertificate(UnknownIssuer | BadSignature)))
}

/// Wraps the rustls verifier for one side of a handshake. Calls it with the time from [`judged_at`], and checks
/// the certificate's key against the member list.
struct Trust<V: ?Sized> {
    members: Arc<dyn Members>,
    verifier: Arc<V>,
}

impl<V: ?Sized> Trust<V> {
    fn was_member(&self, shown: &NodeCertificate) -> bool {
        self.members.key(shown.node_id) == Some(shown.public_key)
            || self.members.membership(shown.node_id) == Membership::Removed
    }

    /// Verifies the certificate `leaf`. If its only fault is that it has expired or has the wrong key, this
    /// function reports the fault to the member list.
    fn check<T>(
        &self,
        leaf: &CertificateDer<'_>,
        now: UnixTime,
        verify: impl Fn(&V, UnixTime) -> Result<T, TlsError>,
    ) -> Result<T, TlsError> {
        let Ok(read) = NodeCertificate::read(leaf) else { return verify(&self.verifier, now) };
        let result = verify(&self.verifier, now.max(unix(read.issued_at)));
        let end = unix(read.expires_at);
        // Anybody can create a certificate with an old date, so report the expiry only if the CA signed the
        // certificate.
        if result.is_err() && now > end && verify(&self.verifier, end).is_ok() {
            self.members.expired(read.node_id, read.expires_at);
        }
        // The certificate may belong to a member that was offline while the CA was replaced. Reporting the
        // certificate as expired makes that node request a renewal, and the response tells the node whether it is
        // still a member. An impostor that presents a member's public key gains nothing, because a renewal
        // requires the private key.
        if is_of_another_ca(&result) && self.was_member(&read) {
            return Err(TlsError::InvalidCertificate(CertificateError::Expired));
        }
        if result.is_ok() && is_impostor(&*self.members, read.node_id, Some(read.public_key)) {
            return Err(OTHER_KEY);
        }
        result
    }
}

impl<V: ?Sized> fmt::Debug for Trust<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trust").finish_non_exhaustive()
    }
}

/// Verifies the certificates of dialed nodes.
///
/// # Errors
/// When `roots` is empty.
pub(super) fn of_servers(
    roots: Arc<RootCertStore>,
    members: Arc<dyn Members>,
) -> Result<Arc<dyn ServerCertVerifier>, Error> {
    let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider())
        .build()
        .map_err(|error| Error::certificate(WHAT, error))?;
    Ok(Arc::new(Trust::<WebPkiServerVerifier> { members, verifier }))
}

/// Verifies the certificates of callers. A caller may present no certificate, because a node that asks to join has
/// none yet.
///
/// # Errors
/// When `roots` is empty.
pub(super) fn of_clients(
    roots: Arc<RootCertStore>,
    members: Arc<dyn Members>,
) -> Result<Arc<dyn ClientCertVerifier>, Error> {
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider())
        .allow_unauthenticated()
        .build()
        .map_err(|error| Error::certificate(WHAT, error))?;
    Ok(Arc::new(Trust::<dyn ClientCertVerifier> { members, verifier }))
}

/// Also accepts a present or former member whose CA is unknown, which [`Trust`] reports as expired. Anybody can
/// make such a certificate, so the connection proves nothing about the peer.
#[derive(Debug)]
pub(super) struct Outdated {
    pub(super) verifier: Arc<dyn ServerCertVerifier>,
}

/// Implements the signature checks of both rustls traits by delegating to the inner verifier.
macro_rules! signatures_by_verifier {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, TlsError> {
            self.verifier.verify_tls12_signature(message, certificate, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, TlsError> {
            self.verifier.verify_tls13_signature(message, certificate, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.verifier.supported_verify_schemes()
        }
    };
}

impl ServerCertVerifier for Trust<WebPkiServerVerifier> {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        self.check(leaf, now, |inner, at| inner.verify_server_cert(leaf, chain, name, ocsp, at))
    }

    signatures_by_verifier!();
}

impl ServerCertVerifier for Outdated {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        match self.verifier.verify_server_cert(leaf, chain, name, ocsp, now) {
            Err(TlsError::InvalidCertificate(CertificateError::Expired)) => {
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    signatures_by_verifier!();
}

impl ClientCertVerifier for Trust<dyn ClientCertVerifier> {
    fn client_auth_mandatory(&self) -> bool {
        self.verifier.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.verifier.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, TlsError> {
        self.check(leaf, now, |inner, at| inner.verify_client_cert(leaf, chain, at))
    }

    signatures_by_verifier!();
}
