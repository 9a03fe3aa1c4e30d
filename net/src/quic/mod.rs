//! The mesh: one UDP socket, QUIC with mutual TLS, one connection per peer and lane. A lane is a class of traffic,
//! such as Raft or gossip.
//!
//! The module `rpc` defines who may call each method. The [`Handler`] in the configuration answers the calls.

mod admit;
mod bare;
pub(crate) mod beacon;
mod beacon_reply;
mod beats;
mod budget;
mod client;
mod closed_port;
mod codes;
mod contacts;
mod dial;
mod endpoint;
mod envelope;
mod epochs;
mod expiry;
mod framed;
mod hello;
mod inbound;
mod join;
mod limits;
mod link;
mod manager_check;
mod pool;
mod relay;
mod round_trip;
mod route;
mod serve;
mod server;
mod shared;
#[cfg(test)]
mod tests;
mod timers;
mod tls;
mod trust;
mod unanswered;
mod ways;
mod window;

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use swarm_model::clock::Clock;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use tokio::sync::watch;

use self::client::Call;
use self::inbound::Inbound;
use self::pool::Pool;
use self::shared::Shared;
use self::tls::{Credentials, WallClock};
use crate::Error;
use crate::address_book::AddressBook;
use crate::ca::Identity;
use crate::rpc::{Lane, Method};
use crate::task::TaskGroup;
use crate::transport::{
    CallError, Handler, Members, Membership, MessageStream, Packets, Path, Transport,
};
use crate::tunnel::switch::Way;
use crate::tunnel::{Internet, Service, TcpPort};

pub use contacts::{Contact, Contacts, Reach};
pub(crate) use framed::{FrameReader, FrameWriter};
#[cfg(any(test, feature = "testing"))]
pub(crate) use hello::{Hello, read_closing_message};
pub use join::{
    Answered, Fallback, absence_call, identify, join_anywhere, join_call, probe_call, unlock_call,
};

/// Configuration of a mesh.
pub struct MeshConfig {
    /// The UDP address to listen on, and to dial from.
    pub listen: SocketAddr,
    /// This node's identity.
    pub identity: Identity,
    /// The member list.
    pub members: Arc<dyn Members>,
    /// Answers calls. Use [`crate::transport::LateHandler`] if the handler is created later.
    pub handler: Arc<dyn Handler>,
    /// The task group that owns the mesh's tasks. The mesh stops when the group shuts down.
    pub tasks: TaskGroup,
    /// The clock for checking the validity of certificates.
    pub clock: Arc<dyn Clock>,
}

/// This node's end of the mesh. Clones are handles to the same instance.
#[derive(Clone)]
pub struct Mesh {
    shared: Arc<Shared>,
}

impl Mesh {
    /// Opens the socket and starts accepting connections. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// When the port is not available, or the identity is invalid.
    pub fn bind(config: MeshConfig) -> Result<Self, Error> {
        let MeshConfig { listen, identity, members, handler, tasks, clock } = config;
        let clock = WallClock(clock);
        let credentials = Credentials::new(&identity, &clock, &members)?;
        let endpoint::Bound { endpoint, port, socket, beacons, channels, switch } =
            endpoint::bind(listen, identity.key(), credentials.accept.clone())?;
        let shared = Arc::new(Shared {
            me: identity.node_id(),
            cluster_id: identity.cluster_id(),
            endpoint,
            port,
            socket,
            channels,
            clock,
            members,
            handler,
            closing: tasks.token().child_token(),
            tasks,
            credentials: RwLock::new(credentials),
            addresses: AddressBook::default(),
            pool: Pool::default(),
            inbound: Inbound::default(),
            switch,
            directory: Default::default(),
            routes: Default::default(),
            far_peers: Default::default(),
            metered: Default::default(),
            is_behind_nat: Default::default(),
        });
        shared.tasks.spawn("mesh", server::run(shared.clone()));
        shared.tasks.spawn("certificate expiry", expiry::run(shared.clone()));
        shared.tasks.spawn("beacons", beacon_reply::run(shared.clone(), beacons));
        Ok(Self { shared })
    }

    /// Lets the mesh use names and TCP, once. Returns the members' contacts, which begin as `stored`.
    pub fn set_reach(&self, reach: Reach, stored: Contacts) -> watch::Receiver<Contacts> {
        let directory = &self.shared.directory;
        reach.port.attach(Service::Mesh, &self.shared.switch);
        directory.reach.set(reach).ok();
        directory.contacts.send_replace(stored);
        directory.contacts.subscribe()
    }

    /// The listening address, with the port that the system chose.
    ///
    /// # Errors
    /// When the operating system does not report the address.
    pub fn local_addr(&self) -> Result<SocketAddr, Error> {
        let addr = SocketAddr::from(([0, 0, 0, 0], 0));
        self.shared.endpoint.local_addr().map_err(|source| Error::Bind { addr, source })
    }

    /// Switches to a renewed certificate, or to other CAs. With a new certificate, the next call to each peer uses
    /// a new connection. Existing streams continue until the old certificate expires.
    ///
    /// # Errors
    /// When the certificate is invalid or belongs to another node. The old certificate then stays in use.
    pub fn set_identity(&self, identity: &Identity) -> Result<(), Error> {
        if identity.node_id() != self.shared.me || identity.cluster_id() != self.shared.cluster_id {
            return Err(Error::certificate("node identity", "it belongs to another node"));
        }
        let fresh = Credentials::new(identity, &self.shared.clock, &self.shared.members)?;
        self.shared.endpoint.set_server_config(Some(fresh.accept.clone()));
        let roots = fresh.roots.clone();
        let mut credentials =
            self.shared.credentials.write().unwrap_or_else(PoisonError::into_inner);
        let before = std::mem::replace(&mut *credentials, fresh);
        drop(credentials);
        if before.certificate != identity.cert_der() {
            self.shared.pool.renew();
        }
        if before.roots.roots != roots.roots {
            expiry::sweep(&self.shared);
        }
        Ok(())
    }

    /// Closes all connections, tells the peers, stops accepting, and releases the port.
    pub async fn close(&self) {
        // Relayed peers can only be told while the connections to the relays are open.
        let mut relayed = [self.shared.pool.all(), self.shared.inbound.all()].concat();
        relayed.retain(|it| Way::of(it.remote_address()) == Way::Relay);
        if !relayed.is_empty() {
            relayed.into_iter().for_each(|it| it.close(codes::SHUTDOWN, b"the node is stopping"));
            tokio::time::sleep(limits::HEAD_START).await;
        }
        self.shared.closing.cancel();
        self.shared.endpoint.close(codes::SHUTDOWN, b"the node is stopping");
        let idle = self.shared.endpoint.wait_idle();
        if tokio::time::timeout(limits::CLOSE_DEADLINE, idle).await.is_err() {
            tracing::debug!("some peers may not have been notified that this node is stopping");
        }
        let releasing = endpoint::release(&self.shared.endpoint, &self.shared.port);
        match tokio::time::timeout(limits::CLOSE_DEADLINE, releasing).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the port is not released yet"),
            Err(_elapsed) => tracing::warn!("the port is not released yet"),
        }
    }

    fn send_datagram(&self, to: NodeId, lane: Lane, payload: Bytes) -> Result<(), CallError> {
        if self.shared.members.membership(to) == Membership::Removed {
            return Err(CallError::PeerRemoved { node: to });
        }
        self.shared.pool.link(to, lane).datagram(&self.shared, payload)
    }
}

impl Transport for Mesh {
    fn call(
        &self,
        to: NodeId,
        method: Method,
        body: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, CallError>> {
        if method == Method::RaftHeartbeat {
            let shared = self.shared.clone();
            return Box::pin(async move {
                if let Some(answer) = beats::heartbeat(&shared, to, &body).await {
                    return Ok(answer);
                }
                let deadline = deadline + shared.allowance(to);
                Call::new(to, method, body, deadline).unary(shared).boxed().await
            });
        }
        let deadline = deadline + self.shared.call_allowance(to, method.rule().lane);
        Call::new(to, method, body, deadline).unary(self.shared.clone()).boxed()
    }

    fn connect(
        &self,
        to: NodeId,
        method: Method,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<(), CallError>> {
        let deadline = deadline + self.shared.call_allowance(to, method.rule().lane);
        Call::new(to, method, Bytes::new(), deadline).connect(self.shared.clone()).boxed()
    }

    fn open(
        &self,
        to: NodeId,
        method: Method,
        hello: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<MessageStream, CallError>> {
        let deadline = deadline + self.shared.call_allowance(to, method.rule().lane);
        Call::new(to, method, hello, deadline).stream(self.shared.clone()).boxed()
    }

    fn datagram(&self, to: NodeId, payload: Bytes) -> Result<(), CallError> {
        self.send_datagram(to, Lane::Gossip, payload)
    }

    fn beat(&self, to: NodeId, payload: Bytes) -> Result<(), CallError> {
        if beats::datagram(&self.shared, to, &payload) {
            Ok(())
        } else {
            self.datagram(to, payload)
        }
    }

    fn is_port_closed(&self, node: NodeId) -> BoxFuture<'static, bool> {
        let (Some(Path::Direct(to)), Ok(from)) = (self.shared.path(node), self.local_addr()) else {
            return std::future::ready(false).boxed();
        };
        closed_port::is_closed(from.ip(), to, self.shared.allowance(node)).boxed()
    }

    fn is_machine_up(&self, addr: SocketAddr) -> BoxFuture<'static, bool> {
        let from = self.local_addr().map_or(std::net::Ipv4Addr::UNSPECIFIED.into(), |it| it.ip());
        closed_port::is_machine_up(from, addr).boxed()
    }

    fn overlay_datagram(&self, to: NodeId, payload: Bytes) -> Result<(), CallError> {
        self.send_datagram(to, Lane::Overlay, payload)
    }

    fn set_address(&self, node: NodeId, addr: SocketAddr) {
        if self.shared.addresses.announced(node, addr) {
            self.shared.pool.moved(node);
        } else {
            // A dial may have found the address before the node announced it. The other lanes then still have
            // their connections to the old address.
            self.shared.pool.keep_only(node, addr);
        }
    }

    fn address(&self, node: NodeId) -> Option<SocketAddr> {
        self.shared.addresses.of(node).map(|known| known.first)
    }

    fn disconnect(&self, node: NodeId) {
        let words = epochs::removal(&self.shared);
        self.shared.pool.cut(node, &words);
        self.shared.inbound.cut(node, &words);
        self.shared.addresses.forget(node);
        self.shared.directory.forget(node);
    }

    fn reconnect(&self) {
        self.shared.pool.reconnect();
        self.shared.inbound.reconnect();
    }

    fn tell_epoch(&self, node: NodeId, addr: SocketAddr) {
        let shared = self.shared.clone();
        self.shared.tasks.spawn("cluster epoch", async move {
            epochs::tell_epoch(&shared, node, addr).await;
        });
    }

    fn beacon(&self, targets: &[SocketAddr]) {
        self.shared.beacon(targets);
    }

    fn call_uncertified(
        &self,
        to: NodeId,
        method: Method,
        body: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, Error>> {
        let deadline = deadline + self.shared.allowance(to);
        join::ask_member(self.shared.clone(), to, method, body, deadline).boxed()
    }

    fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.shared.round_trip(node)
    }

    fn certified(&self, node: NodeId) -> Option<Role> {
        let Shared { pool, inbound, .. } = &*self.shared;
        let dialed = [Lane::Raft, Lane::Rpc].map(|lane| pool.known(node, lane)?.live());
        let connections = dialed.into_iter().chain([inbound.of_raft(node)]).flatten();
        let certificates = connections.filter_map(|connection| expiry::certificate(&connection));
        certificates.map(|(_, read)| read.role).max_by_key(|role| *role != Role::Worker)
    }

    fn path(&self, node: NodeId) -> Option<Path> {
        self.shared.path(node)
    }

    fn set_metered(&self, nodes: BTreeSet<NodeId>) {
        let Shared { metered, pool, me, .. } = &*self.shared;
        let mut metered = metered.write().unwrap_or_else(PoisonError::into_inner);
        let changed = &*metered ^ &nodes;
        *metered = nodes;
        drop(metered);
        for node in changed {
            if node == *me { pool.reconnect() } else { pool.redial(node) }
        }
    }

    fn traffic(&self) -> (u64, u64) {
        let (received, sent) = &self.shared.switch.traffic;
        (received.load(Ordering::Relaxed), sent.load(Ordering::Relaxed))
    }

    fn packets(&self) -> Vec<Packets> {
        self.shared.pool.packets()
    }

    fn tunnels(&self) -> Option<(Arc<dyn Internet>, Arc<TcpPort>)> {
        self.shared.directory.reach.get().map(|it| (it.internet.clone(), it.port.clone()))
    }
}

impl fmt::Debug for Mesh {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mesh").field("node_id", &self.shared.me).finish_non_exhaustive()
    }
}

impl fmt::Debug for MeshConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { listen, identity, .. } = self;
        f.debug_struct("MeshConfig")
            .field("listen", listen)
            .field("identity", identity)
            .finish_non_exhaustive()
    }
}
