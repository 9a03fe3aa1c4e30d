//! TLS 1.3 with raw public keys (RFC 7250) on both ends. Without certificates, nothing depends on a clock.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ring::signature::{ED25519, UnparsedPublicKey};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::ring::sign;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
};
use swarm_model::public_key::PublicKey;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::key::ClusterKey;
use crate::stream::Stream;

/// What precedes an Ed25519 key in its SubjectPublicKeyInfo (RFC 8410, section 4).
const SPKI_PREFIX: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";
const BETWEEN_SITES: &[u8] = b"swarm/peer/1";

/// Encrypts `stream` towards the cluster with the key `peer`.
///
/// # Errors
/// When the other end has another key, or the stream breaks.
pub async fn connect(stream: Stream, own: &ClusterKey, peer: PublicKey) -> io::Result<Stream> {
    let connector = TlsConnector::from(Arc::new(client(own, Some(peer), BETWEEN_SITES)));
    let unnamed = ServerName::from(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    Ok(Stream::new(Box::pin(connector.connect(unnamed, stream)).await?))
}

/// The other end of [`connect`]. The caller decides what the returned key may do.
///
/// # Errors
/// When the other end proves no key, or the stream breaks.
pub async fn accept(stream: Stream, own: &ClusterKey) -> io::Result<(Stream, PublicKey)> {
    let stream =
        Box::pin(TlsAcceptor::from(Arc::new(server(own, BETWEEN_SITES))).accept(stream)).await?;
    let key = stream.get_ref().1.peer_certificates().and_then(|all| key_of(all.first()?));
    Ok((Stream::new(stream), key.ok_or(io::ErrorKind::PermissionDenied)?))
}

/// Without `peer`, the caller must check the key after the handshake.
pub(crate) fn client(own: &ClusterKey, peer: Option<PublicKey>, protocol: &[u8]) -> ClientConfig {
    let mut config = ClientConfig::builder_with_provider(swarm_net::provider())
        .with_protocol_versions(&[&TLS13])
        .expect("ring has TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Pinned(peer)))
        .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(identity(own))));
    config.alpn_protocols = vec![protocol.to_vec()];
    config.resumption = Resumption::disabled();
    config
}

pub(crate) fn server(own: &ClusterKey, protocol: &[u8]) -> ServerConfig {
    let mut config = ServerConfig::builder_with_provider(swarm_net::provider())
        .with_protocol_versions(&[&TLS13])
        .expect("ring has TLS 1.3")
        .with_client_cert_verifier(Arc::new(AnyKey))
        .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(identity(own))));
    config.alpn_protocols = vec![protocol.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config
}

fn identity(own: &ClusterKey) -> Arc<CertifiedKey> {
    let key = sign::any_eddsa_type(&own.pkcs8().into()).expect("every seed is a key");
    Arc::new(CertifiedKey::new(vec![[SPKI_PREFIX, own.public().as_bytes()].concat().into()], key))
}

pub(crate) fn key_of(raw: &CertificateDer<'_>) -> Option<PublicKey> {
    Some(PublicKey::from_bytes(raw.strip_prefix(SPKI_PREFIX)?.try_into().ok()?))
}

type Verdict = Result<HandshakeSignatureValid, Error>;

fn check(message: &[u8], raw: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Verdict {
    let key = key_of(raw).ok_or(CertificateError::BadEncoding)?;
    match UnparsedPublicKey::new(&ED25519, key.as_bytes()).verify(message, signed.signature()) {
        Ok(()) => Ok(HandshakeSignatureValid::assertion()),
        Err(_unspecified) => Err(CertificateError::BadSignature.into()),
    }
}

/// The methods that the verifiers of both ends have in common.
macro_rules! raw_ed25519 {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Verdict {
            Err(CertificateError::BadSignature.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            raw: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Verdict {
            check(message, raw, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

#[derive(Debug)]
struct Pinned(Option<PublicKey>);

impl ServerCertVerifier for Pinned {
    raw_ed25519!();

    fn verify_server_cert(
        &self,
        raw: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.0.is_none() || key_of(raw) == self.0 {
            Ok(ServerCertVerified::assertion())
        } else {
            Err(Error::General("another cluster answers there".to_owned()))
        }
    }
}

#[derive(Debug)]
struct AnyKey;

impl ClientCertVerifier for AnyKey {
    raw_ed25519!();

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }
}
