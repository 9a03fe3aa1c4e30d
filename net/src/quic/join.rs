//! The calls that a node without a valid certificate may make. The calls go to a manager over the *join lane*, a
//! kind of connection on which the caller needs no certificate. The node knows the cluster's CA from its join
//! token or from its old certificate.
//!
//! Nothing is sent before the peer has presented a manager certificate signed by that CA.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use quinn::Connection;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use swarm_model::clock::Clock;
use swarm_model::id::NodeId;
use tokio::time::{Instant, timeout_at};

use super::client::{Fault, attempt};
use super::hello::Hello;
use super::manager_check::{ManagerCheck, Trusted};
use super::shared::Shared;
use super::tls::{self, WallClock};
use super::{codes, endpoint, limits};
use crate::Error;
use crate::address_book::NodeAddresses;
use crate::frame;
use crate::rpc::{Lane, Method, Refusal};
use crate::transport::CallError;

/// The server name for TLS. It is a fixed name, because a joining node does not know its peer's id yet.
const NAME: &str = "join.swarm";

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
    ask_each(addrs, &Trusted::Token(ca_digest), Method::Join, body, deadline, clock).await
}

/// Like [`join_call`], but trusts the managers of any cluster that has ever used one of the CAs in `known` (DER),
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
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(known.iter().map(|ca| CertificateDer::from(&ca[..])));
    let trusted = Trusted::Successors(Arc::new(roots));
    ask_each(addrs, &trusted, Method::Join, body, deadline, clock).await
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
    let ask = |addr| {
        let (trusted, body, clock) = (&trusted, body.clone(), shared.clock.0.clone());
        async move { ask_each(&[addr], trusted, method, body, deadline, clock).await }
    };
    let mut calls: FuturesUnordered<_> =
        [Some(first), other].into_iter().flatten().map(ask).collect();
    let mut last = unknown();
    while let Some(answer) = calls.next().await {
        match answer {
            Ok(_) | Err(Error::Refused(_)) => return answer,
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// The same as [`join_call`], for any method of the join lane.
async fn ask_each(
    addrs: &[SocketAddr],
    trusted: &Trusted,
    method: Method,
    body: Bytes,
    deadline: Duration,
    clock: Arc<dyn Clock>,
) -> Result<Bytes, Error> {
    let deadline = Instant::now() + deadline;
    let mut tried = Vec::new();
    let mut refused = None;
    for (index, &addr) in addrs.iter().enumerate() {
        // Each address gets an equal share of the remaining time; the last address gets whatever is left.
        let left = u32::try_from(addrs.len() - index).unwrap_or(u32::MAX);
        let now = Instant::now();
        let until = now + deadline.saturating_duration_since(now) / left;
        match ask(addr, trusted, (method, body.clone()), until, &clock).await {
            Ok(answer) => return Ok(answer),
            Err(Attempt::Final(error)) => return Err(error),
            Err(Attempt::Next(reason)) => tried.push(format!("{addr}: {reason}")),
            // The refusal names the leader. Return it at once, so that the caller asks the leader next instead of
            // asking this manager again.
            Err(Attempt::Refused(refusal)) if !refusal.detail.is_empty() => {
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
    trusted: &Trusted,
    (method, body): (Method, Bytes),
    until: Instant,
    clock: &Arc<dyn Clock>,
) -> Result<Bytes, Attempt> {
    let connection = connect(addr, trusted, until, clock).await?;
    let asking = attempt(&connection, method, body, until);
    let result = timeout_at(until, asking).await;
    connection.close(codes::DONE, b"");
    match result {
        Ok(Ok((answer, _stream))) => Ok(answer),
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
    trusted: &Trusted,
    until: Instant,
    clock: &Arc<dyn Clock>,
) -> Result<Connection, Attempt> {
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
    let endpoint = endpoint::for_dialing(own)
        .map_err(|source| Attempt::Final(Error::Bind { addr: own, source }))?;
    let connecting = endpoint
        .connect_with(config, addr, NAME)
        .map_err(|error| Attempt::Next(error.to_string()))?;
    let dialing = async {
        let connection = connecting.await.map_err(|error| error.to_string())?;
        let mut first_stream = connection.accept_uni().await.map_err(|error| error.to_string())?;
        let hello = first_stream.read_to_end(limits::HELLO_SIZE).await;
        let hello = hello.map_err(|error| error.to_string())?;
        frame::decode::<Hello>(&hello).map_err(|error| error.to_string())?;
        Ok(connection)
    };
    let reason =
        match timeout_at(until.min(Instant::now() + limits::HANDSHAKE_DEADLINE), dialing).await {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(reason)) => reason,
            Err(_elapsed) => "no answer".to_owned(),
        };
    Err(check.verdict().map_or(Attempt::Next(reason), Attempt::Final))
}
