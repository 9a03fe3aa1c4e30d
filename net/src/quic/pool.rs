//! The connections that this node opens. There is one connection per peer and lane (a class of traffic). A
//! [`Link`] holds the state of one connection, and is created when first needed.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use quinn::Connection;
use swarm_model::id::NodeId;

use super::codes;
use super::link::Link;
use crate::rpc::Lane;
use crate::transport::Packets;
use crate::tunnel::switch::Way;

#[derive(Default)]
pub(crate) struct Pool {
    links: RwLock<HashMap<(NodeId, Lane), Arc<Link>>>,
}

impl Pool {
    /// The link to `node` on `lane`; creates it if necessary.
    pub(crate) fn link(&self, node: NodeId, lane: Lane) -> Arc<Link> {
        if let Some(link) = self.known(node, lane) {
            return link;
        }
        let mut links = self.links.write().unwrap_or_else(PoisonError::into_inner);
        links.entry((node, lane)).or_insert_with(|| Arc::new(Link::new(node, lane))).clone()
    }

    pub(crate) fn known(&self, node: NodeId, lane: Lane) -> Option<Arc<Link>> {
        self.links.read().unwrap_or_else(PoisonError::into_inner).get(&(node, lane)).cloned()
    }

    fn of(&self, node: NodeId) -> impl Iterator<Item = Arc<Link>> {
        Lane::ALL.into_iter().filter_map(move |lane| self.known(node, lane))
    }

    /// The round trip that earlier handshakes with `node` have measured.
    pub(crate) fn last_round_trip(&self, node: NodeId) -> Option<Duration> {
        self.of(node).filter_map(|link| link.state.borrow().round_trip).max()
    }

    /// Called when `node` is known to be alive. Restarts dials that have been running for longer than
    /// `patience`.
    pub(crate) fn seen(&self, node: NodeId, patience: Duration) {
        self.of(node).for_each(|link| link.seen(patience));
    }

    /// Called when the address of `node` has changed and the old address no longer answers.
    pub(crate) fn moved(&self, node: NodeId) {
        self.over_udp(node).for_each(|link| link.reconnect(b"moved"));
    }

    /// The links to `node`, except those that use a relay or TCP, and so do not depend on its address.
    fn over_udp(&self, node: NodeId) -> impl Iterator<Item = Arc<Link>> {
        let is_udp = |live: Connection| Way::of(live.remote_address()) == Way::Udp;
        self.of(node).filter(move |link| link.live().is_none_or(is_udp))
    }

    /// The addresses of the live connections to `node`.
    pub(crate) fn addresses(&self, node: NodeId) -> Vec<SocketAddr> {
        self.of(node).filter_map(|link| Some(link.live()?.remote_address())).collect()
    }

    /// Closes the connections to `node`, so that they are dialed with other settings.
    pub(crate) fn redial(&self, node: NodeId) {
        self.of(node).for_each(|link| link.reconnect(b"new settings"));
    }

    /// Closes the connections to `node` that use an address other than `addr`.
    pub(crate) fn keep_only(&self, node: NodeId, addr: SocketAddr) {
        // An IPv6 socket reports IPv4 addresses in their mapped form.
        let plain = |addr: SocketAddr| (addr.ip().to_canonical(), addr.port());
        for link in self.over_udp(node) {
            if link.live().is_some_and(|live| plain(live.remote_address()) != plain(addr)) {
                link.reconnect(b"moved");
            }
        }
    }

    /// Closes all connections, so that every node is dialed again.
    pub(crate) fn reconnect(&self) {
        let links = self.links.read().unwrap_or_else(PoisonError::into_inner);
        links.values().for_each(|link| link.reconnect(codes::SUSPENDED));
    }

    /// Every live connection.
    pub(crate) fn all(&self) -> Vec<Connection> {
        let links = self.links.read().unwrap_or_else(PoisonError::into_inner);
        links.values().filter_map(|link| link.live()).collect()
    }

    /// The packets of every live connection.
    pub(crate) fn packets(&self) -> Vec<Packets> {
        let links = self.links.read().unwrap_or_else(PoisonError::into_inner);
        let counted = links.values().filter_map(|link| {
            let live = link.live()?;
            let (connection, path) = (live.stable_id(), live.stats().path);
            Some(Packets {
                node: link.node,
                connection,
                sent: path.sent_packets,
                lost: path.lost_packets,
            })
        });
        counted.collect()
    }

    /// Called when this node has a new certificate.
    pub(crate) fn renew(&self) {
        let links = self.links.read().unwrap_or_else(PoisonError::into_inner);
        links.values().for_each(|link| link.renew());
    }

    /// Closes and forgets the links to a node that was removed from the cluster. `words` is sent to that node as
    /// the reason.
    pub(crate) fn cut(&self, node: NodeId, words: &[u8]) {
        for link in self.of(node) {
            link.cut(words);
        }
        let mut links = self.links.write().unwrap_or_else(PoisonError::into_inner);
        links.retain(|(known, _lane), _link| *known != node);
    }
}
