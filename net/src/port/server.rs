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
        let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await?;
        let name = start.client_hello().server_name().map(str::to_owned);
        let names = addresses.iter().map(ToString::to_string).chain(name).collect();
        let stream = start.into_stream(self.config(names).map_err(io::Error::other)?).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let key = certificate.map(public_key_of_der).transpose().map_err(io::Error::other)?;
        Ok(Accepted { stream: Box::new(stream), key })
    }

    fn config(&self, names: Vec<String>) -> Result<Arc<ServerConfig>, Error> {
        let (chain, key) = match self {
            Self::Fixed(own) => own.chain()?,
            Self::Manager { authority, bridges } => {
                let (mut chain, key) = authority.issue(names)?;
                chain.extend(bridges.iter().cloned().map(Into::into));
                (chain, key)
            }
        };
        let provider = rustls::crypto::ring::default_provider();
        let clients = AnyKey(provider.signature_verification_algorithms);
        let mut config = ServerConfig::builder_with_provider(provider.into())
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
