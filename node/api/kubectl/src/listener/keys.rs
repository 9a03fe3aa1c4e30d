//! The certificates of the port for kubectl.
//!
//! These certificates have their own certificate authority (CA), separate from the cluster's CA. This CA signs one
//! certificate for the server and one for the administrator, and then the CA's key is discarded. The port
//! therefore refuses node certificates, and the administrator's certificate is valid nowhere else.

use std::net::SocketAddr;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use serde::{Deserialize, Serialize};
use swarm_model::id::ClusterId;
use tokio_rustls::TlsAcceptor;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// The name in the server's certificate. The certificate has a name instead of addresses, so that the server's
/// addresses may change.
const SERVER_NAME: &str = "kubernetes";

/// The address and the credentials for a kubeconfig. The certificates and the key are in PEM format.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Access {
    /// Where the node listens.
    pub listen: SocketAddr,
    /// The name in the server's certificate.
    pub server_name: String,
    /// The certificate of the authority.
    pub authority: String,
    /// The administrator's certificate.
    pub certificate: String,
    /// The administrator's private key.
    pub key: String,
}

impl std::fmt::Debug for Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Access({})", self.listen)
    }
}

/// The content of `kubectl.json`.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Keys {
    /// The cluster for which the keys were created. They are invalid after the node has joined another cluster.
    pub(super) cluster: ClusterId,
    pub(super) access: Access,
    server_certificate: String,
    server_key: String,
}

impl Keys {
    /// New keys. They are valid until they are removed.
    pub(super) fn new(cluster: ClusterId, listen: SocketAddr) -> Result<Self, Error> {
        let named = |name: &str| {
            let mut params = CertificateParams::new([name.to_owned()])?;
            params.distinguished_name.push(DnType::CommonName, name);
            Ok::<_, Error>((params, KeyPair::generate()?))
        };
        let (mut params, key) = named("swarm-kubectl-ca")?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let (authority, issuer) = (params.self_signed(&key)?.pem(), Issuer::new(params, key));
        let issue = |name, purpose| {
            let (mut params, key) = named(name)?;
            params.extended_key_usages = vec![purpose];
            Ok::<_, Error>((params.signed_by(&key, &issuer)?.pem(), key.serialize_pem()))
        };
        let (server_certificate, server_key) =
            issue(SERVER_NAME, ExtendedKeyUsagePurpose::ServerAuth)?;
        let (certificate, key) = issue(crate::reviews::ADMIN, ExtendedKeyUsagePurpose::ClientAuth)?;
        let access =
            Access { listen, server_name: SERVER_NAME.to_owned(), authority, certificate, key };
        Ok(Self { cluster, access, server_certificate, server_key })
    }

    /// A TLS 1.3 acceptor that admits only clients with the administrator's certificate.
    pub(super) fn acceptor(&self) -> Result<TlsAcceptor, Error> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.access.authority.as_bytes())?)?;
        let clients =
            WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone()).build()?;
        let chain = vec![CertificateDer::from_pem_slice(self.server_certificate.as_bytes())?];
        let config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(clients)
            .with_single_cert(chain, PrivateKeyDer::from_pem_slice(self.server_key.as_bytes())?)?;
        Ok(Arc::new(config).into())
    }
}
