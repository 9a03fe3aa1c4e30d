//! Lets a node without a valid certificate check that its peer is a manager of the cluster.

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, RootCertStore, SignatureScheme};
use swarm_model::id::NodeId;
use swarm_model::node::Role;

use super::trust;
use crate::Error;
use crate::ca::certificate::NodeCertificate;
use crate::ca::digest;
use crate::rpc::admission::{self, CallerStatus};
use crate::transport::Members;

const PEER: &str = "peer's certificate";

/// The managers that a node without a valid certificate trusts.
#[derive(Clone)]
pub(super) enum Trusted {
    /// The managers of the cluster whose CA has this SHA-256. The digest comes from a join token.
    Token([u8; 32]),
    /// The managers of a cluster that has ever used one of these CAs, regardless of the cluster's current CA.
    Successors(Arc<RootCertStore>),
    /// Like [`Self::Successors`], but nodes of any role. Such a peer must get no secret.
    AnyRole(Arc<RootCertStore>),
    /// Only the manager `node`, which must also be in the member list `members`. A certificate signed by a CA is
    /// not enough, because an attacker may have the CA's key.
    Member { node: NodeId, roots: Arc<RootCertStore>, members: Arc<dyn Members> },
}

/// Verifies the certificate of the node at one address.
pub(super) struct ManagerCheck {
    trusted: Trusted,
    addr: SocketAddr,
    provider: Arc<CryptoProvider>,
    /// Why the peer was not trusted. The error of the handshake itself has less detail.
    verdict: Mutex<Option<Error>>,
}

impl ManagerCheck {
    pub(super) fn new(trusted: &Trusted, addr: SocketAddr) -> Self {
        let trusted = trusted.clone();
        Self { trusted, addr, provider: crate::provider(), verdict: Mutex::new(None) }
    }

    /// Why the peer was not trusted.
    pub(super) fn verdict(&self) -> Option<Error> {
        self.verdict.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Checks that one of `roots` has signed `leaf`, directly or through `intermediates`.
    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        roots: &RootCertStore,
        now: UnixTime,
    ) -> Result<(), Error> {
        let addr = self.addr;
        let parsed =
            ParsedCertificate::try_from(leaf).map_err(|error| Error::certificate(PEER, error))?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        let now = trust::judged_at(leaf, now);
        verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms)
            .map_err(|error| match &error {
                rustls::Error::InvalidCertificate(
                    CertificateError::Expired
                    | CertificateError::ExpiredContext { .. }
                    | CertificateError::NotValidYet
                    | CertificateError::NotValidYetContext { .. },
                ) => Error::ClockSkew { addr, reason: error.to_string() },
                rustls::Error::InvalidCertificate(
                    CertificateError::UnknownIssuer | CertificateError::BadSignature,
                ) => Error::WrongCluster { addr },
                _ => Error::certificate(PEER, error),
            })
    }

    fn judge(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let addr = self.addr;
        match &self.trusted {
            Trusted::Token(of_token) => {
                let ca = chain.iter().find(|certificate| digest(certificate) == *of_token);
                let ca = ca.ok_or(Error::WrongCluster { addr })?;
                let mut roots = RootCertStore::empty();
                let added = roots.add(ca.clone().into_owned());
                added.map_err(|error| Error::certificate(PEER, error))?;
                if self.verify(leaf, &[], &roots, now).is_err() {
                    self.verify(leaf, chain, &roots, now)?;
                    // The token's CA was replaced, perhaps because its key was stolen. Anybody who has that key
                    // could present this certificate chain, so the peer must not get the token.
                    return Err(Error::CaReplaced { addr });
                }
            }
            Trusted::Successors(roots)
            | Trusted::AnyRole(roots)
            | Trusted::Member { roots, .. } => {
                self.verify(leaf, chain, roots, now)?;
            }
        }
        let NodeCertificate { node_id, role, public_key, .. } = NodeCertificate::read(leaf)?;
        let status = match &self.trusted {
            Trusted::Token(_) | Trusted::Successors(_) => Some(CallerStatus::Member(role)),
            Trusted::AnyRole(_) => return Ok(()),
            // Without this check, one manager could impersonate other managers.
            Trusted::Member { node, .. } if *node != node_id => {
                return Err(Error::OtherNode { addr });
            }
            Trusted::Member { members, .. } => {
                admission::admit(&**members, node_id, role, Some(public_key)).ok()
            }
        };
        match status {
            Some(CallerStatus::Member(role) | CallerStatus::Certified(role)) => match role {
                Role::Manager => Ok(()),
                Role::Worker | Role::Witness => Err(Error::NotManager { addr }),
            },
            Some(CallerStatus::Unlisted | CallerStatus::Unconfirmed | CallerStatus::Anonymous)
            | None => Err(Error::Impostor { addr }),
        }
    }
}

impl fmt::Debug for ManagerCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ManagerCheck").field("addr", &self.addr).finish_non_exhaustive()
    }
}

impl ServerCertVerifier for ManagerCheck {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.judge(leaf, chain, now).map(|()| ServerCertVerified::assertion()).map_err(|error| {
            *self.verdict.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
            rustls::Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure)
        })
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        // QUIC uses TLS 1.3 only.
        Err(rustls::Error::General("tls 1.2 is not supported".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
