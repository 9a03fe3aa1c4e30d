//! The state of the simulated network: its nodes, the links that are cut, and the open connections. No function
//! here waits.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use rand::SeedableRng;
use rand::rngs::StdRng;
use swarm_model::clock::Clock;
use swarm_model::id::NodeId;
use swarm_model::node::Role;
use swarm_model::public_key::PublicKey;
use swarm_model::units::Timestamp;
use tokio::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

use super::link::Link;
use crate::address_book::AddressBook;
use crate::ca::Identity;
use crate::ca::certificate::is_signed_by;
use crate::rpc::{Lane, Method};
use crate::transport::{Handler, Members};

/// The two ends of a connection close it after this much silence.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const PORT: u16 = 2377;

/// The newest process of one node.
#[derive(Clone)]
pub(crate) struct Slot {
    pub(crate) role: Role,
    pub(crate) addr: SocketAddr,
    /// The addresses that this process uses to dial other nodes.
    pub(crate) addresses: Arc<AddressBook>,
    pub(crate) members: Arc<dyn Members>,
    pub(crate) handler: Arc<dyn Handler>,
    /// Cancelled when this process of the node ends.
    pub(crate) life: CancellationToken,
}

/// A node's certificate, and the CAs that the node accepts.
#[derive(Debug, Clone)]
pub struct Certificate {
    /// Its bytes (DER).
    pub der: Vec<u8>,
    /// Its expiry.
    pub expires_at: Timestamp,
    /// Its role.
    pub role: Role,
    /// Its key.
    pub key: PublicKey,
    /// The CA that has signed the certificate.
    pub ca: Vec<u8>,
    /// The certificates that link earlier CAs to `ca`. They let nodes that know only an earlier CA accept this
    /// certificate.
    pub bridges: Vec<Vec<u8>>,
    /// The CAs whose certificates the node accepts.
    pub accepts: Vec<Vec<u8>>,
}

impl Certificate {
    /// The certificate of a node with this identity.
    pub fn of(identity: &Identity) -> Self {
        let authorities = identity.authorities();
        let is_present = authorities.trusted.first().is_some_and(|ca| *ca == identity.ca_der());
        Self {
            der: identity.cert_der().to_vec(),
            expires_at: identity.expires_at(),
            role: identity.role(),
            key: identity.public_key(),
            ca: identity.ca_der().to_vec(),
            bridges: if is_present { authorities.bridges.clone() } else { Vec::new() },
            accepts: identity.roots(),
        }
    }

    /// Whether a node with this certificate accepts `shown`.
    fn accepts(&self, shown: &Self) -> bool {
        let leads = |ca: &Vec<u8>| shown.bridges.iter().any(|bridge| is_signed_by(bridge, ca));
        self.accepts.contains(&shown.ca) || self.accepts.iter().any(leads)
    }
}

/// The dialing node, the dialed node and the lane. A lane is a class of traffic with its own connection. For a
/// link that is cut, the two nodes are the sender and the receiver.
pub(crate) type Route = (NodeId, NodeId, Lane);

/// The state of the simulated network.
pub(crate) struct State {
    pub(crate) rng: StdRng,
    pub(crate) slots: BTreeMap<NodeId, Slot>,
    /// The certificate of each node, and the clock that the node uses to check other nodes' certificates.
    pub(crate) certificates: BTreeMap<NodeId, (Certificate, Arc<dyn Clock>)>,
    /// The RPC methods that a node's version of `swarm` does not know.
    pub(crate) unknown: BTreeSet<(NodeId, Method)>,
    /// The nodes whose ports are reported as closed.
    pub(crate) closed_ports: BTreeSet<NodeId>,
    default_link: Link,
    links: BTreeMap<(NodeId, NodeId), Link>,
    cuts: BTreeMap<Route, Instant>,
    connections: BTreeMap<Route, CancellationToken>,
    addresses: u32,
}

impl State {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            rng: StdRng::seed_from_u64(seed),
            slots: BTreeMap::new(),
            certificates: BTreeMap::new(),
            unknown: BTreeSet::new(),
            closed_ports: BTreeSet::new(),
            default_link: Link::LAN,
            links: BTreeMap::new(),
            cuts: BTreeMap::new(),
            connections: BTreeMap::new(),
            addresses: 0,
        }
    }

    /// A new, unused address.
    pub(crate) fn fresh_address(&mut self) -> SocketAddr {
        self.addresses += 1;
        let [_, b, c, d] = self.addresses.to_be_bytes();
        SocketAddr::from(([10, b, c, d], PORT))
    }

    /// If node `judge` refuses the certificate of node `shown`, returns the expiry time of that certificate. The
    /// certificate is refused if it has expired according to `judge`'s clock, or comes from a CA that `judge` does
    /// not trust.
    pub(crate) fn expired(&self, shown: NodeId, judge: NodeId) -> Option<Timestamp> {
        let (shown, _) = self.certificates.get(&shown)?;
        let (judge, clock) = self.certificates.get(&judge)?;
        let is_valid = clock.now() <= shown.expires_at && judge.accepts(shown);
        (!is_valid).then_some(shown.expires_at)
    }

    /// The certificate of a node (DER); empty if the node has none.
    pub(crate) fn shown(&self, id: NodeId) -> Vec<u8> {
        self.certificates
            .get(&id)
            .map(|(certificate, _)| certificate.der.clone())
            .unwrap_or_default()
    }

    /// The key in a node's certificate, if it has one.
    pub(crate) fn key(&self, id: NodeId) -> Option<PublicKey> {
        self.certificates.get(&id).map(|(certificate, _)| certificate.key)
    }

    /// The running node at `addr`.
    pub(crate) fn at(&self, addr: SocketAddr) -> Option<(NodeId, &Slot)> {
        let here = |slot: &Slot| slot.addr == addr && !slot.life.is_cancelled();
        self.slots.iter().find(|(_, slot)| here(slot)).map(|(id, slot)| (*id, slot))
    }

    pub(crate) fn set_default_link(&mut self, link: Link) {
        self.default_link = link;
        self.links.clear();
    }

    pub(crate) fn set_link(&mut self, from: NodeId, to: NodeId, link: Link) {
        self.links.insert((from, to), link);
    }

    pub(crate) fn link(&self, from: NodeId, to: NodeId) -> Link {
        self.links.get(&(from, to)).copied().unwrap_or(self.default_link)
    }

    pub(crate) fn cut(&mut self, way: Route, now: Instant) {
        self.cuts.entry(way).or_insert(now);
    }

    /// Heals the link from `from` to `to`. Closes the connections of each lane that was cut for at least
    /// [`IDLE_TIMEOUT`].
    pub(crate) fn heal(&mut self, from: NodeId, to: NodeId, now: Instant) {
        for lane in Lane::ALL {
            let since = self.cuts.remove(&(from, to, lane));
            if since.is_some_and(|since| now - since >= IDLE_TIMEOUT) {
                self.close_lane((from, to, lane));
            }
        }
    }

    pub(crate) fn cut_pairs(&self) -> BTreeSet<(NodeId, NodeId)> {
        self.cuts.keys().map(|(from, to, _)| (*from, *to)).collect()
    }

    /// The time since which this direction has been cut.
    pub(crate) fn cut_since(&self, way: Route) -> Option<Instant> {
        self.cuts.get(&way).copied()
    }

    /// Whether packets pass in one direction between two running nodes.
    pub(crate) fn is_open(&self, way: Route) -> bool {
        let runs = |id| self.slots.get(&id).is_some_and(|slot: &Slot| !slot.life.is_cancelled());
        runs(way.0) && runs(way.1) && !self.cuts.contains_key(&way)
    }

    pub(crate) fn connection(&self, route: Route) -> Option<CancellationToken> {
        self.connections.get(&route).filter(|token| !token.is_cancelled()).cloned()
    }

    pub(crate) fn connect(&mut self, route: Route) -> CancellationToken {
        if let Some(open) = self.connection(route) {
            return open;
        }
        let token = CancellationToken::new();
        self.connections.insert(route, token.clone());
        token
    }

    pub(crate) fn close_between(&mut self, a: NodeId, b: NodeId) {
        self.close_where(|(from, to, _)| (from, to) == (a, b) || (from, to) == (b, a));
    }

    /// Closes the connections on one lane between two nodes, regardless of which of them dialed.
    pub(crate) fn close_lane(&mut self, (a, b, lane): Route) {
        self.close_where(|route| route == (a, b, lane) || route == (b, a, lane));
    }

    /// Closes the current connections of node `id`, except those on a link that is cut, because their other end
    /// cannot be notified.
    pub(crate) fn close_reachable(&mut self, id: NodeId) {
        let cuts = self.cuts.clone();
        let silent = |(a, b, lane): Route| {
            cuts.contains_key(&(a, b, lane)) || cuts.contains_key(&(b, a, lane))
        };
        self.close_where(|route| (route.0 == id || route.1 == id) && !silent(route));
    }

    /// The connections that node `id` has now.
    pub(crate) fn connections_of(&self, id: NodeId) -> Vec<CancellationToken> {
        let of = |(from, to, _): &Route| *from == id || *to == id;
        self.connections.iter().filter(|(route, _)| of(route)).map(|(_, t)| t.clone()).collect()
    }

    fn close_where(&mut self, closes: impl Fn(Route) -> bool) {
        self.connections.retain(|route, token| {
            let close = closes(*route);
            if close {
                token.cancel();
            }
            !close && !token.is_cancelled()
        });
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("State")
            .field("nodes", &self.slots.keys())
            .field("cuts", &self.cuts)
            .field("connections", &self.connections.len())
            .finish_non_exhaustive()
    }
}
