//! The state that all parts of one mesh share: the socket, the credentials, and the interfaces to the rest of the
//! node.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use quinn::{ConnectionError, Endpoint};
use rustls::RootCertStore;
use swarm_model::id::{ClusterId, NodeId};
use tokio_util::sync::CancellationToken;

use super::bare::Channels;
use super::beacon::{self, Beacon};
use super::contacts::Directory;
use super::endpoint::Port;
use super::inbound::Inbound;
use super::pool::Pool;
use super::round_trip::FarPeers;
use super::route::Routes;
use super::tls::{Credentials, WallClock};
use super::{codes, limits};
use crate::address_book::AddressBook;
use crate::allowance;
use crate::rpc::Lane;
use crate::task::TaskGroup;
use crate::transport::{Handler, Members, Path};
use crate::tunnel::switch::{Switch, Way};

pub(crate) struct Shared {
    pub(crate) me: NodeId,
    pub(crate) cluster_id: ClusterId,
    pub(crate) endpoint: Endpoint,
    pub(crate) port: Port,
    /// Sends the bare packets of `channels`.
    pub(crate) socket: Port,
    pub(crate) channels: Channels,
    pub(crate) clock: WallClock,
    pub(crate) members: Arc<dyn Members>,
    pub(crate) handler: Arc<dyn Handler>,
    pub(crate) tasks: TaskGroup,
    /// Cancelled when the mesh closes or the owner of its tasks shuts down.
    pub(crate) closing: CancellationToken,
    pub(crate) credentials: RwLock<Credentials>,
    pub(crate) addresses: AddressBook,
    /// Connections that this node opened.
    pub(crate) pool: Pool,
    /// Connections that other nodes opened.
    pub(crate) inbound: Inbound,
    pub(crate) switch: Arc<Switch>,
    pub(crate) directory: Directory,
    pub(crate) routes: Routes,
    pub(crate) far_peers: FarPeers,
    pub(crate) metered: RwLock<BTreeSet<NodeId>>,
    pub(crate) is_behind_nat: AtomicBool,
}

impl Shared {
    /// Whether `node` passes on the packets of others, which all but metered nodes do.
    pub(crate) fn relays(&self, node: NodeId) -> bool {
        !self.metered.read().unwrap_or_else(PoisonError::into_inner).contains(&node)
    }

    /// Whether a connection with `peer` has a metered end.
    pub(crate) fn is_metered(&self, peer: NodeId) -> bool {
        !self.relays(peer) || !self.relays(self.me)
    }

    /// The best way among the connections with `node`.
    pub(crate) fn path(&self, node: NodeId) -> Option<Path> {
        let all = self.pool.addresses(node).into_iter().chain(self.inbound.sources(node));
        let route = self.routes.lock().get(&node).cloned();
        let relay = route.and_then(|it| it.choice().current).filter(|it| it.0 != node);
        let best = all.min_by_key(|it| Way::of(*it))?;
        match Way::of(best) {
            Way::Udp => Some(Path::Direct(best)),
            Way::Tcp => Some(Path::Tcp),
            Way::Relay => relay.map(|it| Path::Relay(it.0)),
        }
    }

    /// Whether there is a connection with `node` that needs no relay.
    pub(crate) fn is_neighbour(&self, node: NodeId) -> bool {
        matches!(self.path(node), Some(Path::Direct(_) | Path::Tcp))
    }

    pub(crate) fn dial_config(&self, lane: Lane) -> quinn::ClientConfig {
        self.credentials.read().unwrap_or_else(PoisonError::into_inner).dial(lane)
    }

    /// The configuration for dialing a node whose certificate has expired.
    pub(crate) fn expired_dial_config(&self) -> quinn::ClientConfig {
        self.credentials.read().unwrap_or_else(PoisonError::into_inner).dial_expired.clone()
    }

    /// The CAs whose certificates this node accepts.
    pub(crate) fn roots(&self) -> Arc<RootCertStore> {
        self.credentials.read().unwrap_or_else(PoisonError::into_inner).roots.clone()
    }

    /// Notifies the member list if `node` closed a connection for one of two reasons: this node's certificate has
    /// expired, or `node` is stopping.
    pub(crate) fn note_close(&self, node: NodeId, error: &ConnectionError) {
        if codes::says_expired(error) {
            self.members.outdated(node);
        }
        if codes::says_stopped(error) {
            self.members.stopped(node);
        }
    }

    /// Sends a beacon to `targets`: a packet that announces this node's address, so that other members can find
    /// it.
    pub(crate) fn beacon(&self, targets: &[SocketAddr]) {
        let sent = self.endpoint.local_addr().and_then(|own| {
            let (cluster, node) = (self.cluster_id, self.me);
            beacon::send(Beacon { cluster, node, port: own.port() }, targets)
        });
        if let Err(error) = sent {
            tracing::debug!(%error, "no beacon was sent");
        }
    }

    /// Records that a member's packets came from `addr`. These packets prove that the member is alive, even if
    /// dialing it fails.
    pub(crate) fn seen(&self, node: NodeId, addr: SocketAddr) {
        let is_new = match Way::of(addr) {
            Way::Udp => self.addresses.met(node, addr),
            Way::Tcp => !self.pool.addresses(node).contains(&addr),
            // A running dial hears of the relay by itself, and would lose time by starting over.
            Way::Relay => return self.pool.seen(node, Duration::MAX),
        };
        let stale = limits::STALE_DIAL + self.allowance(node) + self.crowd();
        self.pool.seen(node, if is_new { Duration::ZERO } else { stale });
    }

    /// See [`allowance::for_crowd`].
    pub(crate) fn crowd(&self) -> Duration {
        allowance::for_crowd(self.addresses.count())
    }

    /// The time that the link to `node` adds to a call on `lane`, with the wait for a handshake if it needs one.
    pub(crate) fn call_allowance(&self, node: NodeId, lane: Lane) -> Duration {
        let is_live = self.pool.known(node, lane).is_some_and(|link| link.live().is_some());
        self.allowance(node) + if is_live { Duration::ZERO } else { self.crowd() }
    }

    /// The time that the link to `node` adds to a dial or a call.
    pub(crate) fn allowance(&self, node: NodeId) -> Duration {
        allowance::for_exchange(self.round_trip(node).or_else(|| self.pool.last_round_trip(node)))
    }
}
