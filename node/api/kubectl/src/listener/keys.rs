//! The certificates of the port for kubectl.
//!
//! These certificates have their own certificate authority (CA), separate from the cluster's CA. This CA signs one
//! certificate for the server and one for the administrator, and then the CA's key is discarded. The port
//! therefore refuses node certificates, and the administrator's certificate is valid nowhere else.

use std::net::SocketAddr;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use serde::{Deserialize, Serialize};
use swarm_model::id::ClusterId;

use super::gate::Gate;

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
    ///
    /// The certificates have the key usages and key identifiers that RFC 5280 requires. OpenSSL checks them with
    /// `X509_V_FLAG_X509_STRICT`, which is the default in Python 3.13 and later.
    pub(super) fn new(cluster: ClusterId, listen: SocketAddr) -> Result<Self, Error> {
        let named = |name: &str| {
            let mut params = CertificateParams::new([name.to_owned()])?;
            params.distinguished_name.push(DnType::CommonName, name);
            Ok::<_, Error>((params, KeyPair::generate()?))
        };
        let (mut params, key) = named("swarm-kubectl-ca")?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let (authority, issuer) = (params.self_signed(&key)?.pem(), Issuer::new(params, key));
        let issue = |name, purpose| {
            let (mut params, key) = named(name)?;
            params.is_ca = IsCa::ExplicitNoCa;
            params.use_authority_key_identifier_extension = true;
            params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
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

    /// A gate that admits only clients with the administrator's certificate.
    pub(super) fn gate(&self) -> Result<Gate, Error> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.access.authority.as_bytes())?)?;
        let clients =
            WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build()?;
        let chain = vec![CertificateDer::from_pem_slice(self.server_certificate.as_bytes())?];
        let key = PrivateKeyDer::from_pem_slice(self.server_key.as_bytes())?;
        Ok(Gate::new(clients, chain, key)?)
    }
}

#[cfg(test)]
mod tests {
    use rustls::ClientConfig;
    use rustls::pki_types::ServerName;
    use rustls::sign::{CertifiedKey, SingleCertAndKey};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio_rustls::TlsConnector;

    use super::*;

    /// Sends a request with a certificate and a key. Returns whether the client is admitted, and the response.
    async fn visit(keys: &Keys, identity: Option<(&str, &str)>) -> (bool, String) {
        let read = |text: &str| CertificateDer::from_pem_slice(text.as_bytes()).unwrap();
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut roots = RootCertStore::empty();
        roots.add(read(&keys.access.authority)).unwrap();
        let builder = ClientConfig::builder_with_provider(provider.clone());
        let builder =
            builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
        let config = match identity {
            Some((certificate, key)) => {
                let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
                let key = provider.key_provider.load_private_key(key).unwrap();
                let own = SingleCertAndKey::from(CertifiedKey::new(vec![read(certificate)], key));
                builder.with_client_cert_resolver(Arc::new(own))
            }
            None => builder.with_no_client_auth(),
        };
        let (near, far) = tokio::io::duplex(1 << 16);
        let client = async move {
            let name = ServerName::try_from(SERVER_NAME).unwrap();
            let mut stream =
                TlsConnector::from(Arc::new(config)).connect(name, near).await.unwrap();
            let mut response = Vec::new();
            stream.write_all(b"GET /api HTTP/1.1\r\nUpgrade: websocket\r\n\r\n").await.ok();
            stream.read_to_end(&mut response).await.ok();
            String::from_utf8(response).unwrap()
        };
        let gate = keys.gate().unwrap();
        let server = async { gate.admit(far).await.is_ok() };
        futures::future::join(Box::pin(server), Box::pin(client)).await
    }

    #[test]
    fn certificates_have_the_extensions_that_strict_clients_require() {
        // The last numbers of the extensions' object identifiers, which begin with 2.5.29.
        const SUBJECT_KEY: u8 = 14;
        const KEY_USAGE: u8 = 15;
        const AUTHORITY_KEY: u8 = 35;
        let keys = Keys::new(ClusterId::default(), SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let has = |text: &str, extension: u8| {
            let certificate = CertificateDer::from_pem_slice(text.as_bytes()).unwrap();
            certificate.windows(5).any(|it| it == [6, 3, 85, 29, extension])
        };
        assert!(has(&keys.access.authority, SUBJECT_KEY) && has(&keys.access.authority, KEY_USAGE));
        for issued in [&keys.server_certificate, &keys.access.certificate] {
            assert!(
                has(issued, AUTHORITY_KEY) && has(issued, SUBJECT_KEY) && has(issued, KEY_USAGE)
            );
        }
    }

    #[tokio::test]
    async fn only_the_administrator_is_admitted_and_others_get_a_status() {
        let new =
            || Keys::new(ClusterId::default(), SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let (keys, other) = (new(), new().access);
        let admin = (keys.access.certificate.as_str(), keys.access.key.as_str());
        assert_eq!(visit(&keys, Some(admin)).await, (true, String::new()));
        let foreign = (other.certificate.as_str(), other.key.as_str());
        let server = (keys.server_certificate.as_str(), keys.server_key.as_str());
        for identity in [None, Some(foreign), Some(server)] {
            let (is_admitted, response) = visit(&keys, identity).await;
            assert!(!is_admitted && response.starts_with("HTTP/1.1 401 "), "{response}");
            assert!(response.contains(r#""reason":"Unauthorized""#), "{response}");
        }
        // The right certificate with the wrong key fails in the handshake.
        assert_eq!(visit(&keys, Some((admin.0, foreign.1))).await, (false, String::new()));
    }
}
