//! The interface of a transport: what it offers, what it needs from the node, and how calls fail.
//!
//! `quic` implements the interface between machines, and `sim` implements it inside one test. Neither transport
//! retries calls, with one exception: if the peer has restarted and no longer knows the connection, the call is
//! sent once more.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use swarm_model::epoch::Epoch;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::public_key::PublicKey;
use swarm_model::units::Timestamp;

use crate::Error;
pub use crate::call_error::CallError;
pub use crate::late::LateHandler;
use crate::rpc::{Lane, Method, Refusal};
pub use crate::stream::{Carried, MessageReceiver, MessageSender, MessageStream};
use crate::tunnel::{Internet, TcpPort};

/// The caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// A caller without a certificate.
    Anonymous {
        /// The caller's address.
        addr: SocketAddr,
    },
    /// A node of this cluster.
    Node(Peer),
}

/// A node at the other end, according to its certificate and the member list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Peer {
    /// From its certificate.
    pub node_id: NodeId,
    /// The peer's role according to the member list, or according to the certificate while that list is empty. An
    /// unlisted peer counts as a worker.
    pub role: Role,
    /// The role in the peer's certificate, which may be older or newer than the role in the member list.
    pub certified: Role,
    /// The source address of its packets.
    pub addr: SocketAddr,
    /// The key in its certificate. `None` in simulations without certificates.
    pub key: Option<PublicKey>,
}

/// The way on which this node reaches a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Path {
    /// Over UDP, at this address.
    Direct(SocketAddr),
    /// Over TCP, because UDP gets no answer.
    Tcp,
    /// Through this member, because neither node can dial the other.
    Relay(NodeId),
}

/// The status of a node in the member list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Membership {
    /// The node belongs to the cluster.
    Member(Role),
    /// The node was removed from the cluster and can never return.
    Removed,
    /// The local replica lists other members, but not the peer. The peer may have joined a moment ago, or may
    /// never have joined. The peer may take part in consensus, but has no other rights. It needs this right
    /// because a local node that was offline may have to catch up from members that joined meanwhile.
    Unlisted,
    /// The local replica does not list the peer, as with `Unlisted`. In addition, the local node was offline, and
    /// a majority of the managers has not accepted the local node's certificate yet. The cluster's CA may have
    /// been replaced meanwhile, so the caller may be using a stolen key. The caller has no rights.
    Unconfirmed,
    /// The local replica is still empty. The role in the peer's certificate applies, but the peer may not call
    /// methods that are only for managers.
    Unknown,
}

/// The error message for two nodes of different epochs.
pub(crate) fn other_epoch(ours: Epoch, theirs: Epoch) -> String {
    format!("it belongs to epoch {theirs} of the cluster, this node to epoch {ours}")
}

/// The member list. It is consulted on each call and must answer at once.
pub trait Members: Send + Sync + 'static {
    /// The status of `node` in the member list.
    fn membership(&self, node: NodeId) -> Membership;

    /// The recorded public key of `node`. A node that presents a different key is refused.
    fn key(&self, node: NodeId) -> Option<PublicKey> {
        let _none_recorded = node;
        None
    }

    /// Reports that a peer presented a certificate for `node`, but with a key that differs from the recorded key.
    fn impostor(&self, node: NodeId) {
        tracing::warn!(peer = %node, "the peer's certificate does not have the recorded key");
    }

    /// The epoch that this node belongs to; `None` if it does not know its epoch. An epoch is the period of a
    /// cluster between two recoveries. Nodes with different epochs never exchange a call, a stream or a datagram.
    fn epoch(&self) -> Option<Epoch> {
        None
    }

    /// Reports a node of a newer or rival epoch. Rival epochs result from two separate recoveries of one cluster.
    /// Also reports a node of the same or an older epoch, if that node considers the local node removed. The
    /// implementation decides whether to believe the report.
    fn met(&self, other: Foreign) {
        tracing::debug!(peer = %other.node, epoch = %other.epoch, "met another epoch");
    }

    /// Reports that `node` was refused because its certificate expired at `expired_at`. Either the node was
    /// offline for a long time, or the local clock is ahead.
    fn expired(&self, node: NodeId, expired_at: Timestamp) {
        tracing::debug!(peer = %node, %expired_at, "an expired certificate was refused");
    }

    /// Reports that node `by` refused this node, because this node's certificate has expired according to the
    /// clock of `by`.
    fn outdated(&self, by: NodeId) {
        tracing::debug!(peer = %by, "this node's certificate was refused as expired");
    }

    /// Reports that `node` has accepted this node's certificate.
    fn accepted_by(&self, node: NodeId) {
        tracing::trace!(peer = %node, "this node's certificate was accepted");
    }

    /// Reports that `node` ended a connection because its daemon is stopping. The daemon may be back soon.
    fn stopped(&self, node: NodeId) {
        tracing::debug!(peer = %node, "a node is stopping");
    }
}

/// The packets that one connection has sent since it was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Packets {
    /// The other end.
    pub node: NodeId,
    /// Tells the connection from the other open ones.
    pub connection: usize,
    /// The number of all packets.
    pub sent: u64,
    /// The number of those that the other end has not received, although later ones have arrived.
    pub lost: u64,
}

/// A node that belongs to another epoch of the same cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Foreign {
    /// The node.
    pub node: NodeId,
    /// The role in its certificate.
    pub role: Role,
    /// Its certificate (DER). Empty in simulations without certificates.
    pub certificate: Vec<u8>,
    /// Its epoch.
    pub epoch: Epoch,
    /// Whether the foreign node regards the local node as removed from the cluster, for example by a recovery.
    pub left_out: bool,
}

/// Answers calls. The handler gets a call only after the method's [`crate::rpc::Rule`] has admitted the caller.
pub trait Handler: Send + Sync + 'static {
    /// Answers one call. The future is dropped when the caller's deadline has passed, but not earlier, even if the
    /// caller disconnects.
    fn call(
        &self,
        from: Caller,
        method: Method,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Refusal>>;

    /// Serves one stream. The stream closes when the future has ended and the stream is dropped.
    fn stream(
        &self,
        from: Peer,
        method: Method,
        hello: Bytes,
        stream: MessageStream,
    ) -> BoxFuture<'static, ()>;

    /// Handles one gossip datagram. It must return at once.
    fn datagram(&self, from: Peer, payload: Bytes);

    /// Handles one datagram that a member has sent with [`Transport::overlay_datagram`]. It must return at once.
    fn overlay_datagram(&self, from: Peer, payload: Bytes) {
        let _no_containers = (from, payload);
    }
}

/// Gives `handler` a datagram that has arrived on `lane`.
pub(crate) fn deliver(handler: &dyn Handler, lane: Lane, from: Peer, payload: Bytes) {
    if lane == Lane::Overlay {
        handler.overlay_datagram(from, payload);
    } else {
        handler.datagram(from, payload);
    }
}

/// The connection to the other nodes. Each `deadline` is the time that the peer gets on a LAN. The transport adds
/// the [time for the link](crate::allowance::for_exchange).
pub trait Transport: Send + Sync + Debug + 'static {
    /// Sends `body` and waits for the answer until `deadline` has passed.
    ///
    /// # Errors
    /// See [`CallError`]; [`CallError::may_have_executed`] tells whether the peer may have acted.
    ///
    /// # Cancel safety
    /// Dropping the future abandons the answer; the peer may still act.
    fn call(
        &self,
        to: NodeId,
        method: Method,
        body: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>>;

    /// Waits until a call to `to` can be sent, or `deadline` has passed. Sends no part of the call. A transport
    /// without connections returns at once.
    ///
    /// # Errors
    /// See [`CallError`].
    fn connect(
        &self,
        to: NodeId,
        method: Method,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<(), CallError>> {
        let _everywhere_at_once = (to, method, deadline);
        Box::pin(std::future::ready(Ok(())))
    }

    /// Opens a stream and waits until the peer has admitted it, or `deadline` has passed.
    ///
    /// # Errors
    /// See [`CallError`].
    fn open(
        &self,
        to: NodeId,
        method: Method,
        hello: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<MessageStream, CallError>>;

    /// Sends a gossip datagram. Never waits. The datagram may be lost, so `Ok` does not guarantee
    /// delivery.
    ///
    /// # Errors
    /// When the datagram cannot be sent at all: no address, too large, or the node was removed.
    fn datagram(&self, to: NodeId, payload: Bytes) -> Result<(), CallError>;

    /// Like [`Self::datagram`], for a small message that is sent periodically. It costs less, but the transport
    /// does not notice its loss: only other datagrams replace a dead connection at once.
    ///
    /// # Errors
    /// See [`Self::datagram`].
    fn beat(&self, to: NodeId, payload: Bytes) -> Result<(), CallError> {
        self.datagram(to, payload)
    }

    /// Whether the machine of `node` reports that no process listens on the node's port. The report is not
    /// authenticated, and a firewall may send or suppress it.
    fn is_port_closed(&self, _node: NodeId) -> BoxFuture<'static, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Whether a machine answers at a node's address, even if its daemon does not. Needs no connection. The answer
    /// is not authenticated, and a firewall may send or suppress it.
    fn is_machine_up(&self, _addr: SocketAddr) -> BoxFuture<'static, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Like [`Self::datagram`], for the traffic of containers. These datagrams have a connection of their own, so
    /// they never queue in front of other traffic. A node of an older version receives none of them.
    ///
    /// # Errors
    /// See [`Self::datagram`].
    fn overlay_datagram(&self, to: NodeId, payload: Bytes) -> Result<(), CallError>;

    /// Sets the last known address of `node`. After a change, later calls use a new connection.
    fn set_address(&self, node: NodeId, addr: SocketAddr);

    /// The address at which `node` is dialed.
    fn address(&self, node: NodeId) -> Option<SocketAddr>;

    /// Closes every connection with `node`, in both directions, at once.
    fn disconnect(&self, node: NodeId);

    /// Replaces every connection, in both directions, after this process was suspended. Both ends of an old
    /// connection would measure the suspension as a long round trip, and would then wait equally long before they
    /// retransmit lost packets. A transport that does not measure round trips has nothing to do.
    fn reconnect(&self) {}

    /// Calls `node` once at `addr` to send this node's epoch. This is meant for nodes that a recovery has
    /// excluded, because they get no other calls. Does not wait.
    fn tell_epoch(&self, node: NodeId, addr: SocketAddr);

    /// Announces this node's address to `targets`, so that members dial this node. The targets may be broadcast
    /// addresses. Does not wait.
    fn beacon(&self, targets: &[SocketAddr]) {
        let _nobody_to_tell = targets;
    }

    /// Calls the manager `to` without a client certificate, as a joining node does. A node uses this when its
    /// certificate has expired. No node other than `to` can answer. Transports without certificates do not support
    /// this.
    ///
    /// # Errors
    /// The reason why the manager was not reached, or its refusal.
    fn call_uncertified(
        &self,
        to: NodeId,
        method: Method,
        body: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, Error>> {
        let _unused = (method, body, deadline);
        Box::pin(std::future::ready(Err(Error::Unreachable { tried: to.to_string() })))
    }

    /// The measured round-trip time to `node`, while there is a connection.
    fn round_trip(&self, node: NodeId) -> Option<Duration>;

    /// The role in the certificate of `node`, while there is a connection for consensus or requests. Connections
    /// may be older than a renewal, so the role is a worker's only if all of them agree.
    fn certified(&self, _node: NodeId) -> Option<Role> {
        None
    }

    /// The way to `node`, while there is a connection.
    fn path(&self, node: NodeId) -> Option<Path> {
        self.address(node).map(Path::Direct)
    }

    /// Sets the nodes with metered links, which may include this node. They do not relay, and their connections
    /// send as little as possible.
    fn set_metered(&self, _nodes: BTreeSet<NodeId>) {}

    /// The bytes that were received and sent since the start, with the headers of IP.
    fn traffic(&self) -> (u64, u64) {
        (0, 0)
    }

    /// The packets of each connection that this node has opened.
    fn packets(&self) -> Vec<Packets> {
        Vec::new()
    }

    /// The node's way out over TCP, and its TCP port. The links of sites use them too.
    fn tunnels(&self) -> Option<(Arc<dyn Internet>, Arc<TcpPort>)> {
        None
    }
}
