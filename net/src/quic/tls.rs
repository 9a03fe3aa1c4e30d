//! TLS 1.3 with the cluster's own CA in both directions: the configurations for accepting and for dialing.
//!
//! A lane is a class of traffic that has its own connection. Members authenticate by certificate. On the lane for
//! joining, a caller needs no certificate. Sessions are never resumed, so that every connection authenticates both
//! sides again.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::time_provider::TimeProvider;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use swarm_model::clock::Clock;
use swarm_model::units::Timestamp;

use super::{limits, trust};
use crate::ca::Identity;
use crate::rpc::Lane;
use crate::transport::Members;
use crate::{Error, provider};

const WHAT: &str = "node identity";

/// The injected wall clock, for rustls and quinn.
#[derive(Debug, Clone)]
pub(crate) struct WallClock(pub(crate) Arc<dyn Clock>);

impl TimeProvider for WallClock {
    fn current_time(&self) -> Option<UnixTime> {
        let since_epoch = Duration::from_millis(self.0.now().as_millis());
        Some(UnixTime::since_unix_epoch(since_epoch))
    }
}

impl quinn::TimeSource for WallClock {
    fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.0.now().as_millis())
    }
}

/// A clock that always shows 1970, so that no certificate has expired. No certificate is refused as not yet valid
/// either, because [`trust::judged_at`] checks a certificate from the future at its issue time.
#[derive(Debug)]
pub(super) struct BeforeExpiry;

impl Clock for BeforeExpiry {
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(0)
    }
}

/// The server and client configurations for one identity.
pub(crate) struct Credentials {
    pub(crate) accept: quinn::ServerConfig,
    /// The CAs whose certificates this node accepts.
    pub(crate) roots: Arc<RootCertStore>,
    /// The node's certificate (DER).
    pub(crate) certificate: Vec<u8>,
    /// Also accepts an expired certificate, or one of a replaced CA. Such a connection must carry no calls.
    pub(crate) dial_expired: quinn::ClientConfig,
    rpc: quinn::ClientConfig,
    raft: quinn::ClientConfig,
    gossip: quinn::ClientConfig,
    bulk: quinn::ClientConfig,
    proxy: quinn::ClientConfig,
    overlay: quinn::ClientConfig,
    relay: quinn::ClientConfig,
}

impl Credentials {
    pub(crate) fn new(
        identity: &Identity,
        clock: &WallClock,
        members: &Arc<dyn Members>,
    ) -> Result<Self, Error> {
        let verifier = trust::of_servers(roots(identity)?, members.clone())?;
        let outdated = trust::Outdated { verifier: verifier.clone() };
        let dial =
            |lane| client(lane, |config| member_config(config, identity, verifier.clone()), clock);
        Ok(Self {
            accept: server(identity, clock, members)?,
            roots: roots(identity)?,
            certificate: identity.cert_der().to_vec(),
            dial_expired: client(
                Lane::Rpc,
                |config| member_config(config, identity, Arc::new(outdated)),
                &WallClock(Arc::new(BeforeExpiry)),
            )?,
            rpc: dial(Lane::Rpc)?,
            raft: dial(Lane::Raft)?,
            gossip: dial(Lane::Gossip)?,
            bulk: dial(Lane::Bulk)?,
            proxy: dial(Lane::Proxy)?,
            overlay: dial(Lane::Overlay)?,
            relay: dial(Lane::Relay)?,
        })
    }

    /// The configuration for dialing a member on `lane`; members never dial each other on the join lane.
    pub(crate) fn dial(&self, lane: Lane) -> quinn::ClientConfig {
        match lane {
            Lane::Join | Lane::Rpc => self.rpc.clone(),
            Lane::Raft => self.raft.clone(),
            Lane::Gossip => self.gossip.clone(),
            Lane::Bulk => self.bulk.clone(),
            Lane::Proxy => self.proxy.clone(),
            Lane::Overlay => self.overlay.clone(),
            Lane::Relay => self.relay.clone(),
        }
    }
}

fn roots(identity: &Identity) -> Result<Arc<RootCertStore>, Error> {
    let mut roots = RootCertStore::empty();
    for ca in identity.roots() {
        let added = roots.add(CertificateDer::from(ca));
        added.map_err(|error| Error::certificate("cluster CA", error))?;
    }
    Ok(Arc::new(roots))
}

fn chain(identity: &Identity) -> Vec<CertificateDer<'static>> {
    identity.chain().into_iter().map(CertificateDer::from).collect()
}

fn key(identity: &Identity) -> PrivateKeyDer<'static> {
    PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(identity.key().pkcs8().to_vec()))
}

fn server(
    identity: &Identity,
    clock: &WallClock,
    members: &Arc<dyn Members>,
) -> Result<quinn::ServerConfig, Error> {
    let fault = |error: rustls::Error| Error::certificate(WHAT, error);
    let callers = trust::of_clients(roots(identity)?, members.clone())?;
    let mut config = ServerConfig::builder_with_details(provider(), Arc::new(clock.clone()))
        .with_protocol_versions(&[&TLS13])
        .map_err(fault)?
        .with_client_cert_verifier(callers)
        .with_single_cert(chain(identity), key(identity))
        .map_err(fault)?;
    config.alpn_protocols = Lane::ALL.iter().map(|lane| lane.protocol().to_vec()).collect();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    let crypto =
        QuicServerConfig::try_from(config).map_err(|error| Error::certificate(WHAT, error))?;
    let mut config = quinn::ServerConfig::with_crypto(Arc::new(crypto));
    config
        .transport_config(limits::accepting())
        .time_source(Arc::new(clock.clone()))
        .max_incoming(limits::WAITING_INITIALS)
        .incoming_buffer_size(limits::INITIAL_BYTES)
        .incoming_buffer_size_total(limits::ALL_INITIAL_BYTES);
    Ok(config)
}

type Verifying = rustls::ConfigBuilder<ClientConfig, rustls::WantsVerifier>;

fn member_config(
    config: Verifying,
    identity: &Identity,
    verifier: Arc<dyn ServerCertVerifier>,
) -> Result<ClientConfig, Error> {
    config
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_client_auth_cert(chain(identity), key(identity))
        .map_err(|error| Error::certificate(WHAT, error))
}

/// The configuration for dialing on `lane`; `authenticate` sets how the peer is verified, and adds this node's
/// certificate if there is one.
pub(crate) fn client(
    lane: Lane,
    authenticate: impl FnOnce(Verifying) -> Result<ClientConfig, Error>,
    clock: &WallClock,
) -> Result<quinn::ClientConfig, Error> {
    let config = ClientConfig::builder_with_details(provider(), Arc::new(clock.clone()))
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| Error::certificate(WHAT, error))?;
    let mut config = authenticate(config)?;
    config.alpn_protocols = vec![lane.protocol().to_vec()];
    config.resumption = Resumption::disabled();
    let crypto =
        QuicClientConfig::try_from(config).map_err(|error| Error::certificate(WHAT, error))?;
    let mut config = quinn::ClientConfig::new(Arc::new(crypto));
    config.transport_config(limits::dialing(lane, false));
    Ok(config)
}
