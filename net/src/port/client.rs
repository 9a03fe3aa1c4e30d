//! The client's end of a connection to the port of a manager.

use std::io;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier};
use tokio_rustls::TlsConnector;

use super::Duplex;
use super::any_key::AnyKey;
use super::certificates::{KeyAndCertificate, SERVER_NAME, from_pem, invalid};
use crate::Error;

/// The TLS settings of a client.
#[derive(Debug, Clone)]
pub struct Connector(pub(super) Arc<ClientConfig>);

fn builder() -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, Error> {
    ClientConfig::builder_with_provider(crate::provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(invalid)
}

impl Connector {
    /// Trusts the CA with the certificate `authority` (PEM), and presents `own`.
    ///
    /// # Errors
    /// When a certificate or the key is malformed.
    pub fn new(authority: &str, own: Option<&KeyAndCertificate>) -> Result<Self, Error> {
        let mut roots = RootCertStore::empty();
        roots.add(from_pem(authority)?).map_err(invalid)?;
        let builder = builder()?.with_root_certificates(roots);
        Ok(Self(Arc::new(match own.map(KeyAndCertificate::chain).transpose()? {
            Some((chain, key)) => builder.with_client_auth_cert(chain, key).map_err(invalid)?,
            None => builder.with_no_client_auth(),
        })))
    }

    /// Trusts any server. Only for fetching a CA whose digest is known: never send a secret on such a connection.
    ///
    /// # Errors
    /// When TLS 1.3 is not available.
    pub fn unverified() -> Result<Self, Error> {
        Ok(Self::trusting(builder()?))
    }

    /// Like [`Self::unverified`], for the probes of tasks: it also speaks TLS 1.2, and sends no server name.
    ///
    /// # Errors
    /// When TLS cannot be set up.
    pub fn for_probes() -> Result<Self, Error> {
        let builder = ClientConfig::builder_with_provider(crate::provider());
        let mut connector =
            Self::trusting(builder.with_safe_default_protocol_versions().map_err(invalid)?);
        Arc::make_mut(&mut connector.0).enable_sni = false;
        Ok(connector)
    }

    /// The outer TLS of a tunnel to `host`. It trusts any server, so that an inspecting proxy can take part.
    pub(crate) async fn outer(host: &str, stream: Box<dyn Duplex>) -> io::Result<Box<dyn Duplex>> {
        let Self(mut config) = Self::for_probes().map_err(io::Error::other)?;
        Arc::make_mut(&mut config).enable_sni = true;
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        Ok(Box::new(TlsConnector::from(config).connect(name, stream).await?))
    }

    fn trusting(builder: ConfigBuilder<ClientConfig, WantsVerifier>) -> Self {
        let any = Arc::new(AnyKey(
            builder.crypto_provider().signature_verification_algorithms,
            Vec::new(),
        ));
        Self(builder.dangerous().with_custom_certificate_verifier(any).with_no_client_auth().into())
    }

    /// Performs the handshake. The caller must limit the time.
    ///
    /// # Errors
    /// When the connection breaks, or the server [is not trusted](is_untrusted).
    pub async fn connect(&self, stream: Box<dyn Duplex>) -> io::Result<Box<dyn Duplex>> {
        let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
        Ok(Box::new(TlsConnector::from(self.0.clone()).connect(name, stream).await?))
    }
}

/// Whether a handshake failed because of the server's certificate.
pub fn is_untrusted(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|it| it.downcast_ref());
    matches!(cause, Some(rustls::Error::InvalidCertificate(_)))
}
