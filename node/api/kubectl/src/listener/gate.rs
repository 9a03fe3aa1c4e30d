//! Admits the clients of the port for kubectl.
//!
//! The TLS handshake succeeds with any certificate or none, so that kubectl can show why it is refused. The
//! handshake still checks that a client has the key of its certificate. [`Gate::admit`] then verifies the
//! certificate. Other clients get a fixed response: their requests are never parsed.

use std::sync::Arc;

use http::StatusCode;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, ServerConfig, SignatureScheme};
use tokio::io::{self, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::reply::Error;

/// Maximum number of clients that are being refused at once. Further ones are disconnected without a response.
const REFUSALS_MAX: usize = 16;
/// Maximum number of bytes that are read from a refused client.
const DISCARDED_MAX: u64 = 1 << 20;
const REFUSAL: &str = "this port only accepts the client certificate of its current kubeconfig, \
    and no certificate of a node: run `swarm kubeconfig` on the node";

/// The TLS settings of the port.
pub(super) struct Gate {
    tls: TlsAcceptor,
    clients: Arc<dyn ClientCertVerifier>,
    refusals: Semaphore,
}

impl Gate {
    /// A gate for TLS 1.3. `clients` decides who is admitted; `chain` and `key` identify the server.
    pub(super) fn new(
        clients: Arc<dyn ClientCertVerifier>,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    ) -> Result<Self, rustls::Error> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(Arc::new(SignatureOnly(clients.clone())))
            .with_single_cert(chain, key)?;
        Ok(Self { tls: Arc::new(config).into(), clients, refusals: Semaphore::new(REFUSALS_MAX) })
    }

    /// Performs the handshake, and returns the connection of an administrator. The caller must limit the time.
    ///
    /// # Errors
    /// When the handshake fails, or the client has no valid certificate.
    pub(super) async fn admit<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> io::Result<TlsStream<S>> {
        let stream = self.tls.accept(stream).await?;
        if self.is_valid(stream.get_ref().1.peer_certificates()) {
            return Ok(stream);
        }
        if let Ok(_permit) = self.refusals.try_acquire() {
            refuse(stream).await?;
        }
        Err(io::Error::other("the client has no valid certificate"))
    }

    fn is_valid(&self, chain: Option<&[CertificateDer<'_>]>) -> bool {
        let Some([own, others @ ..]) = chain else { return false };
        self.clients.verify_client_cert(own, others, UnixTime::now()).is_ok()
    }
}

/// Answers the first request with the status 401, and closes the connection.
async fn refuse(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    // Clients discard a response that arrives before their request.
    stream.read_u8().await?;
    let body = Error::new(StatusCode::UNAUTHORIZED, REFUSAL).status().to_string();
    // kubectl ignores the body of a response to discovery, but prints warnings.
    let response = format!(
        "HTTP/1.1 401 Unauthorized\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
         Warning: 299 - \"{REFUSAL}\"\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await?;
    // Closing a socket with unread data resets the connection, and the client could lose the response.
    io::copy(&mut stream.take(DISCARDED_MAX), &mut io::sink()).await.map(drop)
}

/// Checks the signature of the handshake, but leaves the certificate to [`Gate::admit`].
#[derive(Debug)]
struct SignatureOnly(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for SignatureOnly {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        _own: &CertificateDer<'_>,
        _others: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
