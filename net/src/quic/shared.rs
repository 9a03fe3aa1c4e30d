//! The state that all parts of one mesh share: the socket, the credentials, and the interfaces to the rest of the
//! node.

use std::net::SocketAddr;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use quinn::{ConnectionError, Endpoint};
use rustls::RootCertStore;
use swarm_model::id::{ClusterId, NodeId};
use tokio_util::sync::CancellationToken;

use super::beacon::{self, Beacon};
use super::endpoint::Port;
use super::inbound::Inbound;
use super::pool::Pool;
use super::tls::{Credentials, WallClock};
use super::{codes, limits};
use crate::address_book::AddressBook;
use crate::allowance;
use crate::rpc::Lane;
use crate::task::TaskGroup;
use crate::transport::{Handler, Members};

pub(crate) struct Shared {
    pub(crate) me: NodeId,
    pub(crate) cluster_id: ClusterId,
    pub(crate) endpoint: Endpoint,
    pub(crate) port: Port,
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
}

impl Shared {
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
        let is_new = self.addresses.met(node, addr);
        let stale = limits::STALE_DIAL + self.allowance(node);
        self.pool.seen(node, if is_new { Duration::ZERO } else { stale });
    }

    /// The round trip to `node`, while there is a connection in either direction.
    pub(crate) fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.pool.round_trip(node).or_else(|| self.inbound.round_trip(node))
    }

    /// The time that the link to `node` adds to a dial or a call.
    pub(crate) fn allowance(&self, node: NodeId) -> Duration {
        allowance::for_exchange(self.round_trip(node).or_else(|| self.pool.last_round_trip(node)))
    }
}
