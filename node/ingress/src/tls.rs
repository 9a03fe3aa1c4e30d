//! TLS: the certificate for each client, and the verification of tasks.

use std::collections::HashMap;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::ProducesTickets;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::TlsConnector;

use crate::error::Error;
use crate::table::{Certificate, Challenge, Identity, Table, Verification};
use crate::url;

/// The protocol with which a certificate authority asks for its challenge.
pub(crate) const ACME_PROTOCOL: &[u8] = b"acme-tls/1";

#[expect(deprecated, reason = "the program has one library for cryptography")]
static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(rustls::crypto::ring::default_provider()));
/// Clients keep their sessions, so that the proxy needs no memory for them. The key changes every six hours.
static TICKETS: LazyLock<Arc<dyn ProducesTickets>> =
    LazyLock::new(|| rustls::crypto::ring::Ticketer::new().expect("the kernel has random numbers"));

/// A certificate that is ready for handshakes.
#[derive(Debug)]
pub(crate) struct Served {
    source: Certificate,
    keys: Vec<String>,
    pub(crate) config: Arc<ServerConfig>,
}

/// The certificates of a table.
#[derive(Debug, Default)]
pub(crate) struct Certificates {
    by_key: HashMap<String, Rc<Served>>,
    challenges: HashMap<String, Arc<ServerConfig>>,
}

impl Served {
    fn new(source: &Certificate) -> Result<Self, Error> {
        let name = source.hosts.first().map_or("", String::as_str);
        let invalid = |reason: String| Error::invalid("the certificate of", name, reason);
        let keys = source.hosts.iter().map(|host| url::host_key(host)).collect::<Option<_>>();
        let keys = keys.ok_or_else(|| invalid("a host is not a name or an address".to_owned()))?;
        let pair = read(&source.identity).map_err(invalid)?;
        pair.keys_match().map_err(|error| invalid(error.to_string()))?;
        Ok(Self { source: source.clone(), keys, config: server(pair, &[b"h2", b"http/1.1"]) })
    }

    fn covers(&self, host: &str) -> bool {
        url::host_keys(host).any(|key| !key.is_empty() && self.keys.iter().any(|own| own == key))
    }
}

impl Certificates {
    /// Reads the certificates of a table that are not among these. A host whose new certificate cannot be read
    /// keeps its last one.
    pub(crate) fn updated(&self, table: &Table, errors: &mut Vec<(String, Error)>) -> Self {
        let mut new = Self::default();
        for source in &table.certificates {
            let keys = Vec::from_iter(source.hosts.iter().filter_map(|host| url::host_key(host)));
            let known = keys.iter().find_map(|key| self.by_key.get(key));
            let name = source.hosts.first().cloned().unwrap_or_default();
            let served = match known.filter(|known| known.source == *source) {
                Some(known) => Some(known.clone()),
                None => Served::new(source)
                    .map_err(|error| errors.push((name, error)))
                    .ok()
                    .map(Rc::new),
            };
            for key in keys {
                if let Some(served) = served.as_ref().or_else(|| self.by_key.get(&key)) {
                    new.by_key.entry(key).or_insert_with(|| served.clone());
                }
            }
        }
        for challenge in &table.challenges {
            let Challenge::Alpn { host, identity } = challenge else { continue };
            let key =
                url::host_key(host).ok_or_else(|| "it is not a name or an address".to_owned());
            match key.and_then(|key| Ok((key, read(identity)?))) {
                Ok((key, pair)) => drop(new.challenges.insert(key, server(pair, &[ACME_PROTOCOL]))),
                Err(reason) => {
                    errors.push((host.clone(), Error::invalid("the challenge of", host, reason)))
                }
            }
        }
        new
    }

    /// The certificate for a client that asks for a host.
    pub(crate) fn find(&self, host: &str) -> Option<&Rc<Served>> {
        url::host_keys(host).find_map(|key| self.by_key.get(key))
    }

    pub(crate) fn challenge(&self, host: &str) -> Option<&Arc<ServerConfig>> {
        self.challenges.get(host)
    }

    pub(crate) fn is_trusted(&self, host: &str) -> bool {
        self.find(host).is_some_and(|served| served.source.is_trusted && served.covers(host))
    }

    /// Whether a connection that has got `served` must not carry requests for a host. Only hosts without a
    /// certificate may use the connections of clients that have got the one for all others.
    pub(crate) fn is_misdirected(&self, served: &Served, host: &str) -> bool {
        let is_for_others = || served.keys.iter().any(String::is_empty);
        let has_own = || self.find(host).is_some_and(|own| own.covers(host));
        !served.covers(host) && (!is_for_others() || has_own())
    }
}

fn read(identity: &Identity) -> Result<CertifiedKey, String> {
    let chain = CertificateDer::pem_slice_iter(identity.chain.as_bytes());
    let chain = chain.collect::<Result<Vec<_>, _>>().ok().filter(|chain| !chain.is_empty());
    let chain = chain.ok_or("the chain has no certificate as PEM")?;
    // The parser's errors may quote the key.
    let key =
        PrivateKeyDer::from_pem_slice(identity.key.as_bytes()).or(Err("the key is not PEM"))?;
    let key = PROVIDER.key_provider.load_private_key(key).map_err(|error| error.to_string())?;
    Ok(CertifiedKey::new(chain, key))
}

fn server(pair: CertifiedKey, protocols: &[&[u8]]) -> Arc<ServerConfig> {
    let mut config = ServerConfig::builder_with_provider(PROVIDER.clone())
        .with_safe_default_protocol_versions()
        .expect("the provider has the default versions")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(pair)));
    config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
    config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
    config.ticketer = TICKETS.clone();
    Arc::new(config)
}

/// The client side of TLS for the tasks of a backend.
#[derive(Clone)]
pub(crate) struct Verifier {
    pub(crate) connector: TlsConnector,
    pub(crate) name: ServerName<'static>,
}

impl Verifier {
    pub(crate) fn new(source: &Verification) -> Result<Self, Error> {
        let invalid =
            |reason: String| Error::invalid("the TLS of the backend", &source.name, reason);
        let name =
            ServerName::try_from(source.name.clone()).map_err(|it| invalid(it.to_string()))?;
        let mut roots = RootCertStore::empty();
        let found = CertificateDer::pem_slice_iter(source.authorities.as_bytes()).flatten();
        roots.add_parsable_certificates(found);
        if roots.is_empty() {
            return Err(invalid("it names no certificate authority".to_owned()));
        }
        let config = ClientConfig::builder_with_provider(PROVIDER.clone())
            .with_safe_default_protocol_versions()
            .expect("the provider has the default versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Self { connector: Arc::new(config).into(), name })
    }
}
