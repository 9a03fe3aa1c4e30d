//! The server's end of a connection to the port.
//!
//! The handshake succeeds with any client certificate or none, so that a client can be told why it is refused.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use rustls::ServerConfig;
use tokio_rustls::LazyConfigAcceptor;

use super::Duplex;
use super::any_key::AnyKey;
use super::certificates::{Authority, KeyAndCertificate, invalid, public_key_of_der};
use crate::Error;

/// `CN=swarm-client` in DER: the issuer of the certificates of contexts and kubeconfigs.
const CLIENT_ISSUER: &[u8] = b"\x30\x17\x31\x15\x30\x13\x06\x03\x55\x04\x03\x0c\x0cswarm-client";

/// How a server proves its identity.
#[derive(Debug)]
pub enum Acceptor {
    /// With a certificate for the name and the address that the client has used. Docker's client insists on these,
    /// and a manager does not know all its names.
    Manager {
        /// The current CA.
        authority: Box<Authority>,
        /// The bridges from former CAs (DER), the newest first.
        bridges: Vec<Vec<u8>>,
    },
    /// With one certificate.
    Fixed(KeyAndCertificate),
    /// Not at all: the connection has no TLS. Only for a port on loopback.
    Plain,
}

/// A connection after its handshake.
#[derive(Debug)]
pub struct Accepted {
    /// The plain text.
    pub stream: Box<dyn Duplex>,
    /// The client's [public key](super::public_key), if the client has proved that it has the private key.
    pub key: Option<Vec<u8>>,
}

impl Acceptor {
    /// Performs the handshake for a server with these `addresses`. The caller must limit the time.
    ///
    /// # Errors
    /// When the connection breaks, or the client does not speak TLS 1.3.
    pub async fn accept(
        &self,
        stream: Box<dyn Duplex>,
        addresses: &[IpAddr],
    ) -> io::Result<Accepted> {
        if matches!(self, Self::Plain) {
            return Ok(Accepted { stream, key: None });
        }
        let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await?;
        let name = start.client_hello().server_name().map(str::to_owned);
        let names = addresses.iter().map(ToString::to_string).chain(name).collect();
        let is_browser = is_browser(&start.client_hello());
        let config = self.config(names, is_browser).map_err(io::Error::other)?;
        let stream = start.into_stream(config).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let key = certificate.map(public_key_of_der).transpose().map_err(io::Error::other)?;
        Ok(Accepted { stream: Box::new(stream), key })
    }

    fn config(&self, names: Vec<String>, is_browser: bool) -> Result<Arc<ServerConfig>, Error> {
        let (chain, key) = match self {
            Self::Plain => return Err(invalid("the port has no TLS")),
            Self::Fixed(own) => own.chain()?,
            Self::Manager { authority, bridges } => {
                let (mut chain, key) = authority.issue(names)?;
                chain.extend(bridges.iter().cloned().map(Into::into));
                (chain, key)
            }
        };
        let provider = crate::provider();
        // Without an issuer, a browser asks its user to choose among all their certificates. With one, other
        // clients would withhold a certificate that their user has made.
        let issuers = Vec::from_iter(is_browser.then(|| CLIENT_ISSUER.to_vec().into()));
        let clients = AnyKey(provider.signature_verification_algorithms, issuers);
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(invalid)?
            .with_client_cert_verifier(Arc::new(clients))
            .with_single_cert(chain, key)
            .map_err(invalid)?;
        config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config.into())
    }
}

/// The outer TLS of tunnels, with a certificate that proves nothing. Some proxies speak only TLS 1.2.
pub(crate) fn outer_acceptor() -> Result<tokio_rustls::TlsAcceptor, Error> {
    let (chain, key) = KeyAndCertificate::for_server("swarm", vec!["swarm".to_owned()])?.chain()?;
    let builder = ServerConfig::builder_with_provider(crate::provider());
    let builder = builder.with_safe_default_protocol_versions().map_err(invalid)?;
    let mut config = builder.with_no_client_auth().with_single_cert(chain, key).map_err(invalid)?;
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config).into())
}

/// Whether the client offers a reserved cipher suite (RFC 8701), as Chromium and Safari do.
fn is_browser(hello: &rustls::server::ClientHello<'_>) -> bool {
    hello.cipher_suites().iter().any(|it| u16::from(*it) & 0x0f0f == 0x0a0a)
}
