//! Prepares a data directory, either for the first node of a new cluster or for a node that joins an existing
//! cluster.
//!
//! No daemon is started. If the preparation fails, the directory is unchanged.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use swarm_agent::resources;
use swarm_model::clock::Clock;
use swarm_model::cluster::ClusterSpec;
use swarm_model::id::{ClusterId, NodeId};
use swarm_model::labels::validate_labels;
use swarm_model::node::{Availability, Role};
use swarm_model::node_settings::Offers;
use swarm_net::ca::{ClusterSecret, Identity, JoinToken, NodeKey, Root};
use swarm_net::frame;
use swarm_net::quic::{Answered, Contact, Fallback, join_anywhere};
use swarm_net::rpc::{Refusal, RefusalCode};
use swarm_net::tunnel::Host;
use tokio::time::Instant;

use crate::autolock::local;
use crate::autolock::unlock_key::UnlockKey;
use crate::config::{self, Bootstrap, NodeConfig};
use crate::keys::{self, ManagerKeys};
use crate::membership::join::{JoinGrant, JoinRequest};
use crate::membership::reach;
use crate::setup::directory_lock::LockedDirectory;
use crate::setup::error::SetupError;

pub mod directory_lock;
pub mod error;
pub mod kept;
pub mod running;

/// Time limit for joining, including elections.
const JOIN_PATIENCE: Duration = Duration::from_secs(20);
/// Time limit for one round of requests to all known managers.
const JOIN_DEADLINE: Duration = Duration::from_secs(10);
/// Another round starts only if at least this much time remains.
const SHORTEST_ROUND: Duration = Duration::from_secs(2);
/// Pause between two rounds.
const ASK_AGAIN: Duration = Duration::from_millis(200);

/// The options for creating a cluster.
#[derive(Debug, Clone)]
pub struct InitOptions {
    /// The data directory of the cluster's first node.
    pub data_dir: PathBuf,
    /// The UDP address on which the node listens.
    pub listen: SocketAddr,
    /// The address at which peers reach the node.
    pub advertise: SocketAddr,
    /// Whether the node accepts tasks.
    pub availability: Availability,
    /// The cluster's settings.
    pub spec: ClusterSpec,
    /// The node's labels for placement.
    pub labels: BTreeMap<String, String>,
    /// The labels that the node declares itself, and the node's resources other than CPU and memory.
    pub offers: Offers,
    /// The methods and the unlock key, if the cluster is encrypted from its start.
    pub autolock: Option<(swarm_model::autolock::UnlockMethods, UnlockKey)>,
}

/// The options for joining an existing cluster.
#[derive(Debug, Clone)]
pub struct JoinOptions {
    /// The data directory of the node.
    pub data_dir: PathBuf,
    /// The UDP address on which the node listens.
    pub listen: SocketAddr,
    /// The address at which peers reach the node. If `None`, `listen` is used. If the IP address is unspecified
    /// (`0.0.0.0` or `::`), the cluster replaces it with the source address of the node's packets.
    pub advertise: Option<SocketAddr>,
    /// Whether the node accepts tasks.
    pub availability: Availability,
    /// Normal or metered.
    pub link: swarm_model::node::NodeLink,
    /// The join token.
    pub token: JoinToken,
    /// The managers to ask, each with the addresses of its name. Only a proxy may be able to resolve a name.
    pub managers: Vec<(Host, Vec<SocketAddr>)>,
    /// The node's labels for placement. Only a node that joins as a manager may set them.
    pub labels: BTreeMap<String, String>,
    /// The labels that the node declares itself, and the node's resources other than CPU and memory.
    pub offers: Offers,
}

/// The result of the preparation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Prepared {
    /// The node.
    pub node_id: NodeId,
    /// Its cluster.
    pub cluster_id: ClusterId,
    /// Its role.
    pub role: Role,
    /// The address at which peers reach the node.
    pub advertise: SocketAddr,
}

/// Prepares the first node of a new cluster. Blocks on the disk.
///
/// # Errors
/// See [`SetupError`].
pub fn init(
    options: &InitOptions,
    clock: &dyn Clock,
    draw: &mut dyn FnMut() -> u128,
) -> Result<Prepared, SetupError> {
    options.spec.validate()?;
    options.offers.validate()?;
    validate_labels("Labels", &options.labels)?;
    let dir = LockedDirectory::take(&options.data_dir)?;
    check_port(options.listen)?;
    check_tcp_port(&options.offers, options.listen)?;
    let (cluster_id, node_id) = (ClusterId::from_raw(draw()), NodeId::from_raw(draw()));
    let root = Root::create(cluster_id, clock.now())?;
    let key = NodeKey::generate()?;
    let validity = Duration::from_millis(options.spec.cert_expiry_ms);
    let request = key.request()?;
    let certificate = root.issue(&request, node_id, Role::Manager, clock.now(), validity)?;
    let identity = Identity::new(key, certificate, root.cert_der().to_vec())?;
    if let Some(autolock) = &options.autolock {
        local::found(dir.path(), node_id, autolock)?;
    }
    identity.save(dir.path())?;
    let secret = ClusterSecret::generate()?;
    let keys = ManagerKeys { root, next: Vec::new(), secret, sealing: Vec::new() };
    keys::save(dir.path(), &keys)?;
    let config = NodeConfig {
        cluster_id,
        node_id,
        listen: options.listen,
        advertise: options.advertise,
        snapshot_interval: options.spec.snapshot_interval,
        bootstrap: Some(Bootstrap {
            spec: options.spec.clone(),
            availability: options.availability,
            labels: options.labels.clone(),
        }),
        offers: options.offers.clone(),
    };
    config.save(dir.path())?;
    dir.keep();
    Ok(Prepared { node_id, cluster_id, role: Role::Manager, advertise: options.advertise })
}

/// Asks the cluster for membership, and prepares the new node.
///
/// # Errors
/// See [`SetupError`].
pub fn join(
    options: &JoinOptions,
    clock: Arc<dyn Clock>,
) -> LocalBoxFuture<'_, Result<Prepared, SetupError>> {
    Box::pin(ask_and_prepare(options, clock))
}

async fn ask_and_prepare(
    options: &JoinOptions,
    clock: Arc<dyn Clock>,
) -> Result<Prepared, SetupError> {
    options.offers.validate()?;
    validate_labels("Labels", &options.labels)?;
    let dir = LockedDirectory::take(&options.data_dir)?;
    check_port(options.listen)?;
    check_tcp_port(&options.offers, options.listen)?;
    let key = NodeKey::generate()?;
    let request = JoinRequest {
        link: options.link,
        secret: options.token.secret(),
        certificate_request: key.request()?,
        description: resources::describe(&options.offers),
        availability: options.availability,
        advertise: options.advertise.unwrap_or(options.listen),
        now: clock.now(),
        labels: options.labels.clone(),
    };
    let answer = ask(options, &request, clock).await?;
    let grant: JoinGrant =
        frame::decode(&answer.body).map_err(|error| SetupError::Answer(error.to_string()))?;
    if let Some((manager, contact)) = contact(options, &answer, &grant) {
        reach::joined(dir.path(), manager, contact)?;
    }
    let prepared = furnish(dir.path(), key, grant, options.listen, options.offers.clone())?;
    dir.keep();
    Ok(prepared)
}

/// Writes all files of a new node into `dir`. `grant` is the cluster's response to the node's join request. Blocks
/// on the disk.
///
/// # Errors
/// See [`SetupError`]. Some of the files may have been written.
pub fn furnish(
    dir: &Path,
    key: NodeKey,
    grant: JoinGrant,
    listen: SocketAddr,
    offers: Offers,
) -> Result<Prepared, SetupError> {
    let identity = Identity::new(key, grant.certificate, grant.ca_certificate)?;
    if let Some(autolock) = &grant.autolock {
        local::prepare(dir, autolock, None)?;
    }
    identity.save(dir)?;
    if let Some(bytes) = &grant.manager_keys {
        let keys = ManagerKeys::decode(bytes).map_err(SetupError::Answer)?;
        keys::save(dir, &keys)?;
    }
    config::save_peers(dir, &grant.peers)?;
    let config = NodeConfig {
        cluster_id: grant.cluster_id,
        node_id: grant.node_id,
        listen,
        advertise: grant.addr,
        snapshot_interval: grant.snapshot_interval,
        bootstrap: None,
        offers,
    };
    config.save(dir)?;
    Ok(Prepared {
        node_id: grant.node_id,
        cluster_id: grant.cluster_id,
        role: grant.role,
        advertise: grant.addr,
    })
}

/// Asks one manager after the other, and follows their redirects.
async fn ask(
    options: &JoinOptions,
    request: &JoinRequest,
    clock: Arc<dyn Clock>,
) -> Result<Answered, SetupError> {
    let body = frame::encode(request);
    let digest = options.token.ca_digest;
    let (hosts, addresses): (_, Vec<_>) = options.managers.iter().cloned().unzip();
    let fallback = Fallback { internet: reach::internet(&BTreeMap::new()), hosts };
    ask_all(&addresses.concat(), async |managers: Vec<SocketAddr>, deadline| {
        join_anywhere(&managers, Some(&fallback), digest, body.clone(), deadline, clock.clone())
            .await
    })
    .await
}

/// The manager that has answered and the way to it, unless its address in the member list says as much. Pure.
fn contact(
    options: &JoinOptions,
    answer: &Answered,
    grant: &JoinGrant,
) -> Option<(NodeId, Contact)> {
    let (host, _) = options.managers.iter().find(|(host, addresses)| match &answer.tcp {
        Some(tcp) => tcp.name == host.name,
        None => addresses.contains(&answer.addr),
    })?;
    let (manager, tcp_port) = (answer.node?, answer.tcp.as_ref().map(|it| it.port));
    let is_listed = grant.peers.get(&manager).is_some_and(|it| Host::from(*it) == *host);
    (!is_listed || tcp_port.is_some())
        .then(|| (manager, Contact { host: Some(host.clone()), tcp_port }))
}

/// Calls managers until a manager gives a final response. If a manager has named the leader, the next round asks
/// that leader first. The other managers are asked afterwards, because that leader may be gone. Repeating the
/// request is safe, because the request id stays the same.
async fn ask_all<T>(
    managers: &[SocketAddr],
    mut call: impl AsyncFnMut(Vec<SocketAddr>, Duration) -> Result<T, swarm_net::Error>,
) -> Result<T, SetupError> {
    let began = Instant::now();
    let mut leader: Option<SocketAddr> = None;
    let mut named: Option<SocketAddr> = None;
    loop {
        let others = managers.iter().copied().filter(|addr| Some(*addr) != leader);
        let all: Vec<_> = leader.into_iter().chain(others).collect();
        let left = JOIN_PATIENCE.saturating_sub(began.elapsed());
        let redirected = leader.take().is_some();
        let error = match call(all, left.min(JOIN_DEADLINE)).await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        let next = next_step(&error, redirected);
        if next == Next::GiveUp {
            return Err(error.into());
        }
        if let Next::Ask(addr) = next {
            leader = Some(addr);
            named = leader;
        }
        // Do not start a round that is too short to get a response. The final error would then report that round's
        // timeout instead of the managers' earlier responses.
        if began.elapsed() + ASK_AGAIN + SHORTEST_ROUND >= JOIN_PATIENCE {
            return Err(in_vain(error, named).into());
        }
        tokio::time::sleep(ASK_AGAIN).await;
    }
}

/// The error after all calls have failed. `named` is the last leader that a manager has named. Pure.
fn in_vain(error: swarm_net::Error, named: Option<SocketAddr>) -> swarm_net::Error {
    match (&error, named) {
        (swarm_net::Error::NoAnswer { .. }, _) | (_, None) => error,
        (_, Some(addr)) => swarm_net::Error::Refused(Refusal::new(
            RefusalCode::Unavailable,
            format!(
                "the cluster's leader at {addr} does not accept new nodes, and no other manager took its place: \
                 there may be no quorum; check `swarm status` on a member, then try again"
            ),
        )),
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Next {
    /// Ask the same managers a little later.
    Again,
    /// Ask the manager at this address first.
    Ask(SocketAddr),
    GiveUp,
}

/// The reaction to a failed call. `redirected` means that another manager had named the callee as the leader.
/// Pure.
fn next_step(error: &swarm_net::Error, redirected: bool) -> Next {
    match error {
        swarm_net::Error::Refused(refusal) => match refusal.code {
            RefusalCode::NotLeader => frame::decode(&refusal.detail).map_or(Next::Again, Next::Ask),
            // Most likely an election is in progress.
            RefusalCode::Unavailable | RefusalCode::Busy => Next::Again,
            _ => Next::GiveUp,
        },
        // The named leader may have failed since. The other managers may know the next leader.
        swarm_net::Error::Unreachable { .. } if redirected => Next::Again,
        // The request may have been executed. A retry is safe, and returns the result.
        swarm_net::Error::NoAnswer { .. } => Next::Again,
        _ => Next::GiveUp,
    }
}

/// Like [`check_port`], for the port of `--listen-tcp`.
fn check_tcp_port(offers: &Offers, listen: SocketAddr) -> Result<(), SetupError> {
    let Some(addr) = offers.tcp_address(listen) else { return Ok(()) };
    let bound = std::net::TcpListener::bind(addr);
    bound.map(drop).map_err(|source| SetupError::ListenTcp { addr, source })
}

/// Checks that the node can listen on `addr`. This is done before the cluster is asked, so that a node that cannot
/// start does not become a member.
pub(crate) fn check_port(addr: SocketAddr) -> Result<(), SetupError> {
    match UdpSocket::bind(addr) {
        Ok(_) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            Err(SetupError::PortInUse { addr })
        }
        Err(source) => Err(SetupError::Listen { addr, source }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn addr(last: u8) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, last], 2377))
    }

    fn refused(code: RefusalCode) -> swarm_net::Error {
        swarm_net::Error::Refused(Refusal::new(code, "why"))
    }

    fn sent_to(leader: SocketAddr) -> swarm_net::Error {
        let refusal = Refusal::new(RefusalCode::NotLeader, "why");
        swarm_net::Error::Refused(refusal.with_detail(frame::encode(&leader)))
    }

    /// Runs [`ask_all`] against managers that give `answers` one after another, and then only `Unavailable`.
    /// Returns the managers that were asked in each round, and the result.
    async fn ask(
        answers: Vec<Result<Bytes, swarm_net::Error>>,
    ) -> (Vec<Vec<SocketAddr>>, Result<Bytes, SetupError>) {
        let (mut asked, mut answers) = (Vec::new(), answers.into_iter());
        let answer = ask_all(&[addr(1), addr(2)], async |managers, _| {
            asked.push(managers);
            answers.next().unwrap_or_else(|| Err(refused(RefusalCode::Unavailable)))
        })
        .await;
        (asked, answer)
    }

    #[test(paused)]
    async fn a_redirect_is_followed_and_the_other_managers_are_still_asked() {
        let dead = || swarm_net::Error::Unreachable { tried: String::new() };
        let answers = vec![Err(sent_to(addr(9))), Err(dead()), Err(sent_to(addr(2)))];
        let (asked, answer) = ask(answers.into_iter().chain([Ok(Bytes::new())]).collect()).await;
        answer.expect("the node is admitted");
        let listed = vec![addr(1), addr(2)];
        let first = vec![addr(9), addr(1), addr(2)];
        assert_eq!(asked, [listed.clone(), first, listed, vec![addr(2), addr(1)]]);
    }

    #[test(paused)]
    async fn a_join_waits_for_an_election_for_a_limited_time() {
        let busy = (0..20).map(|_| Err(refused(RefusalCode::Unavailable)));
        let (asked, answer) = ask(busy.chain([Ok(Bytes::new())]).collect()).await;
        answer.expect("the node is admitted");
        assert_eq!(asked.len(), 21);
        let began = Instant::now();
        let (_, answer) = ask(Vec::new()).await;
        answer.expect_err("there is no leader");
        assert!(began.elapsed() <= JOIN_PATIENCE, "{:?}", began.elapsed());
    }

    #[test(paused)]
    async fn permanent_errors_are_not_retried() {
        let (asked, answer) = ask(vec![Err(refused(RefusalCode::Invalid))]).await;
        answer.expect_err("a wrong token");
        assert_eq!(asked.len(), 1);
        let dead = swarm_net::Error::Unreachable { tried: String::new() };
        assert_eq!(ask(vec![Err(dead)]).await.0.len(), 1, "no node answers");
    }

    #[test(paused)]
    async fn a_leader_that_stays_silent_is_named_at_the_end() {
        let dead = || swarm_net::Error::Unreachable { tried: String::new() };
        let answers = (0..60).flat_map(|_| [Err(sent_to(addr(9))), Err(dead())]);
        let error = ask(answers.collect()).await.1.expect_err("there is no leader").to_string();
        assert!(error.contains("leader at 127.0.0.9:2377"), "{error}");
    }
}
