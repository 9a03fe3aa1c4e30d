//! The calls that a node without a valid certificate may make. The calls go to a manager over the *join lane*, a
//! kind of connection on which the caller needs no certificate. The node knows the cluster's CA from its join
//! token or from its old certificate.
//!
//! No secret is sent before the peer has presented a manager certificate signed by that CA.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::stream::{FuturesUnordered, StreamExt};
use quinn::Connection;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use swarm_model::clock::Clock;
use swarm_model::epoch::Epoch;
use swarm_model::id::NodeId;
use tokio::time::{Instant, timeout_at};

use super::client::{Fault, attempt};
use super::hello::Hello;
use super::manager_check::{ManagerCheck, Trusted};
use super::shared::Shared;
use super::tls::{self, WallClock};
use super::{codes, endpoint, expiry, limits};
use crate::Error;
use crate::address_book::NodeAddresses;
use crate::frame;
use crate::rpc::{Lane, Method, Refusal};
use crate::transport::CallError;
use crate::tunnel::switch::Way;
use crate::tunnel::{Host, Internet, Service, Tunnel, fall_back};

/// The server name for TLS. It is a fixed name, because a joining node does not know its peer's id yet.
const NAME: &str = "join.swarm";

/// Stands for a manager whose name only a proxy can resolve.
const UNRESOLVED: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// The managers that are tried over TCP if UDP gets no answer.
#[derive(Debug, Clone)]
pub struct Fallback {
    /// Makes the connections.
    pub internet: Arc<dyn Internet>,
    /// The managers.
    pub hosts: Vec<Host>,
}

/// A manager's response, and the way on which it came.
#[derive(Debug)]
pub struct Answered {
    /// The response.
    pub body: Bytes,
    /// The manager.
    pub node: Option<NodeId>,
    /// The UDP address that was tried.
    pub addr: SocketAddr,
    /// The TCP port that has answered instead.
    pub tcp: Option<Host>,
}

/// Sends `body` to the first address in `addrs` that responds as a manager of the cluster, and returns the
/// response. `ca_digest` is the SHA-256 of the cluster's CA.
///
/// # Errors
/// When there is a problem with the addresses, the cluster or the clocks, or when the cluster refuses the request.
/// A refusal is temporary if the manager is not the leader, or cannot grant the request now. A temporary refusal
/// that names the leader is returned at once. Any other temporary refusal is returned only if no other address
/// gave a better result. Only [`Error::NoAnswer`] leaves open whether the request was executed.
pub async fn join_call(
    addrs: &[SocketAddr],
    ca_digest: [u8; 32],
    body: Bytes,
    deadline: Duration,
    clock: Arc<dyn Clock>,
) -> Result<Bytes, Error> {
    Ok(join_anywhere(addrs, None, ca_digest, body, deadline, clock).await?.body)
}

/// Like [`join_call`], with TCP as a fallback. `addrs` may then be empty.
///
/// # Errors
/// The same as for [`join_call`].
pub async fn join_anywhere(
    addrs: &[SocketAddr],
    fallback: Option<&Fallback>,
    ca_digest: [u8; 32],
    body: Bytes,
    deadline: Duration,
    clock: Arc<dyn Clock>,
) -> Result<Answered, Error> {
    let addrs = if addrs.is_empty() && fallback.is_some() { &[UNRESOLVED] } else { addrs };
    ask_each(addrs, fallback, &Trusted::Token(ca_digest), Method::Join, body, deadline, clock).await
}

/// Like [`join_call`], but trusts the members of any cluster that has ever used one of the CAs in `known` (DER),
/// even if that CA has since been replaced. An attacker may have the key of a replaced CA, so `body` must not
/// contain a secret.
///
/// # Errors
/// The same as for [`join_call`].
pub async fn probe_call(
    addrs: &[SocketAddr],
    known: &[Vec<u8>],
    body: Bytes,
    deadline: Duration,
    clock: Arc<dyn Clock>,
) -> Result<Bytes, Error> {
    let trusted = members_of(known);
    Ok(ask_each(addrs, None, &trusted, Method::Join, body, deadline, clock).await?.body)
}

/// The node that answers at `addr`, and its epoch. `known` is as for [`probe_call`], and the node's certificate
/// may have expired. No call is made, so the node records nothing.
pub async fn identify(
    addr: SocketAddr,
    known: &[Vec<u8>],
    deadline: Duration,
) -> Option<(NodeId, Option<Epoch>)> {
    let clock: Arc<dyn Clock> = Arc::new(tls::BeforeExpiry);
    let (trusted, until) = (members_of(known), Instant::now() + deadline);
    let (connection, epoch) = connect(addr, None, &trusted, until, &clock).boxed().await.ok()?;
    let shown = expiry::certificate(&connection);
    connection.close(codes::DONE, b"");
    shown.map(|(_, certificate)| (certificate.node_id, epoch))
}

fn members_of(known: &[Vec<u8>]) -> Trusted {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(known.iter().map(|ca| CertificateDer::from(&ca[..])));
    Trusted::AnyRole(Arc::new(roots))
}

/// Sends the request of a locked node to a manager of the CA `authority` (DER), or of a successor of that CA.
///
/// # Errors
/// The same as for [`join_call`].
pub async fn unlock_call(
    addrs: &[SocketAddr],
    fallback: &Fallback,
    authority: &[u8],
    body: Bytes,
    deadline: Duration,
    clock: Arc<dyn Clock>,
) -> Result<Bytes, Error> {
    let trusted = successors_of(authority);
    Ok(ask_each(addrs, Some(fallback), &trusted, Method::Unlock, body, deadline, clock).await?.body)
}

/// Sends the notice of an absent node to the manager at `addr`. `authority` is as for [`unlock_call`].
///
/// # Errors
/// The same as for [`join_call`].
pub async fn absence_call(
    addr: SocketAddr,
    authority: &[u8],
    body: Bytes,
    deadline: Duration,
    clock: Arc<dyn Clock>,
) -> Result<(), Error> {
    let trusted = successors_of(authority);
    ask_each(&[addr], None, &trusted, Method::Absent, body, deadline, clock).await.map(drop)
}

fn successors_of(authority: &[u8]) -> Trusted {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates([CertificateDer::from(authority)]);
    Trusted::Successors(Arc::new(roots))
}

/// Calls the manager `to`, and no other node, at each of its known addresses.
pub(super) async fn ask_member(
    shared: Arc<Shared>,
    to: NodeId,
    method: Method,
    body: Bytes,
    deadline: Duration,
) -> Result<Bytes, Error> {
    let unknown = || Error::Unreachable { tried: format!("no address of {to} is known") };
    let NodeAddresses { first, other } = shared.addresses.of(to).ok_or_else(unknown)?;
    let roots = shared.roots();
    let trusted = Trusted::Member { node: to, roots, members: shared.members.clone() };
    let (names, ports): (Vec<_>, Vec<_>) =
        shared.directory.hosts(to, Some(first)).into_iter().partition(|it| it.0 == Way::Udp);
    let hosts = ports.into_iter().map(|it| it.1).collect();
    let fallback =
        shared.directory.reach.get().map(|it| Fallback { internet: it.internet.clone(), hosts });
    let ask = |addrs: Vec<SocketAddr>, has_tcp: bool| {
        let (trusted, body, clock) = (&trusted, body.clone(), shared.clock.0.clone());
        let fallback = fallback.as_ref().filter(|_| has_tcp);
        async move { ask_each(&addrs, fallback, trusted, method, body, deadline, clock).await }
            .boxed()
    };
    let mut calls = FuturesUnordered::from_iter([ask(vec![first], true)]);
    calls.extend(other.map(|it| ask(vec![it], false)));
    for (way, host) in names {
        let found = shared.directory.addresses((to, way, host), &shared.switch, &shared.tasks);
        calls.push(found.then(move |found| ask(found.unwrap_or_default(), false)).boxed());
    }
    let mut last = unknown();
    while let Some(answer) = calls.next().await {
        match answer {
            Ok(_) | Err(Error::Refused(_)) => return answer.map(|it| it.body),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// The same as [`join_call`], for any method of the join lane.
async fn ask_each(
    addrs: &[SocketAddr],
    fallback: Option<&Fallback>,
    trusted: &Trusted,
    method: Method,
    body: Bytes,
    deadline: Duration,
    clock: Arc<dyn Clock>,
) -> Result<Answered, Error> {
    let deadline = Instant::now() + deadline;
    let mut tried = Vec::new();
    let mut refused = None;
    for (index, &addr) in addrs.iter().enumerate() {
        // Each address gets an equal share of the remaining time; the last address gets whatever is left.
        let left = u32::try_from(addrs.len() - index).unwrap_or(u32::MAX);
        let now = Instant::now();
        let until = now + deadline.saturating_duration_since(now) / left;
        match ask(addr, fallback, trusted, (method, body.clone()), until, &clock).await {
            Ok(answer) => return Ok(answer),
            Err(Attempt::Final(error)) => return Err(error),
            Err(Attempt::Next(reason)) if addr == UNRESOLVED => tried.push(reason),
            Err(Attempt::Next(reason)) => tried.push(format!("{addr}: {reason}")),
            // The refusal names the leader. Return it at once, so that the caller asks the leader next instead of
            // asking this manager again.
            Err(Attempt::Refused(refusal)) if !refusal.detail.is_empty() || addr == UNRESOLVED => {
                return Err(Error::Refused(refusal));
            }
            Err(Attempt::Refused(refusal)) => {
                tried.push(format!("{addr}: {}", refusal.message));
                refused = Some(refusal);
            }
        }
    }
    if let Some(refusal) = refused {
        return Err(Error::Refused(Refusal { message: tried.join(", "), ..refusal }));
    }
    Err(Error::Unreachable { tried: tried.join(", ") })
}

/// The failure of one address.
enum Attempt {
    /// The next address may succeed.
    Next(String),
    /// A temporary refusal: the manager is not the leader, or cannot grant the request now.
    Refused(Refusal),
    /// No further address is tried: the failure is permanent, the peer is not trusted, or the request may have
    /// been executed.
    Final(Error),
}

async fn ask(
    addr: SocketAddr,
    fallback: Option<&Fallback>,
    trusted: &Trusted,
    (method, body): (Method, Bytes),
    until: Instant,
    clock: &Arc<dyn Clock>,
) -> Result<Answered, Attempt> {
    let udp = async {
        if addr == UNRESOLVED {
            return Err("no manager address can be resolved".to_owned());
        }
        match connect(addr, None, trusted, until, clock).await {
            Err(Attempt::Next(reason)) => Err(reason),
            decided => Ok((decided, None)),
        }
    };
    let tcp = |host: Host| {
        let tunnel = fallback.map(|it| (it.internet.clone(), host.clone()));
        let dialing = connect(UNRESOLVED, tunnel, trusted, until, clock);
        let judge = move |dialed| match dialed {
            Err(Attempt::Next(reason)) => Err(reason),
            // The port is a guess, so another cluster there does not end the search.
            Err(Attempt::Final(error)) => {
                Err(error.to_string().replace(&UNRESOLVED.to_string(), &host.name))
            }
            decided => Ok((decided, Some(host))),
        };
        dialing.map(judge).boxed()
    };
    let hosts = fallback.map_or(&[][..], |it| &it.hosts);
    let (connection, tcp) = fall_back(udp.boxed(), hosts, &tcp).await.map_err(Attempt::Next)?;
    let (connection, _epoch) = connection?;
    let node = expiry::certificate(&connection).map(|it| it.1.node_id);
    let asking = attempt(&connection, method, body, until);
    let result = timeout_at(until, asking).await;
    connection.close(codes::DONE, b"");
    match result {
        Ok(Ok((body, _stream))) => Ok(Answered { body, node, addr, tcp }),
        Ok(Err(Fault::Call(CallError::Refused(refusal)))) => Err(if refusal.code.is_temporary() {
            Attempt::Refused(refusal)
        } else {
            Attempt::Final(Error::Refused(refusal))
        }),
        Ok(Err(Fault::NotSent)) => Err(Attempt::Next("the connection was lost".to_owned())),
        Ok(Err(Fault::Call(error))) if !error.may_have_executed() => {
            Err(Attempt::Next(error.to_string()))
        }
        Ok(Err(Fault::Call(_))) | Err(_) => Err(Attempt::Final(Error::NoAnswer { addr })),
    }
}

async fn connect(
    addr: SocketAddr,
    tunnel: Option<(Arc<dyn Internet>, Host)>,
    trusted: &Trusted,
    until: Instant,
    clock: &Arc<dyn Clock>,
) -> Result<(Connection, Option<Epoch>), Attempt> {
    let check = Arc::new(ManagerCheck::new(trusted, addr));
    let config = tls::client(
        Lane::Join,
        |config| {
            let pinned = config.dangerous().with_custom_certificate_verifier(check.clone());
            Ok(pinned.with_no_client_auth())
        },
        &WallClock(clock.clone()),
    )
    .map_err(Attempt::Final)?;
    let own = match addr {
        SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
        SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
    };
    let (endpoint, switch) = endpoint::for_dialing(own)
        .map_err(|source| Attempt::Final(Error::Bind { addr: own, source }))?;
    let addr = match tunnel {
        Some((internet, host)) => {
            let opening = timeout_at(until, Tunnel::open(&switch, internet, host, Service::Mesh));
            let opened = opening.await.map_err(|_late| Attempt::Next("no answer".to_owned()))?;
            opened.map_err(|error| Attempt::Next(error.to_string()))?.start()
        }
        None => addr,
    };
    let connecting = endpoint
        .connect_with(config, addr, NAME)
        .map_err(|error| Attempt::Next(error.to_string()))?;
    let dialing = async {
        let connection = connecting.await.map_err(|error| error.to_string())?;
        let mut first_stream = connection.accept_uni().await.map_err(|error| error.to_string())?;
        let hello = first_stream.read_to_end(limits::HELLO_SIZE).await;
        let hello = hello.map_err(|error| error.to_string())?;
        let hello = frame::decode::<Hello>(&hello).map_err(|error| error.to_string())?;
        Ok((connection, hello.epoch))
    };
    let reason =
        match timeout_at(until.min(Instant::now() + limits::HANDSHAKE_DEADLINE), dialing).await {
            Ok(Ok(greeted)) => return Ok(greeted),
            Ok(Err(reason)) => reason,
            Err(_elapsed) => "no answer".to_owned(),
        };
    Err(check.verdict().map_or(Attempt::Next(reason), Attempt::Final))
}
