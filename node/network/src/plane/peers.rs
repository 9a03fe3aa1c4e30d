//! The other nodes: where they are, their keys, and which addresses belong to them.
//!
//! A node issues a *ticket* to each peer. The ticket holds the secret from which the peer derives the key for the
//! frames that it sends to this node.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};

use ring::rand::{SecureRandom as _, SystemRandom};
use swarm_model::id::NodeId;
use swarm_model::ordering::IntoMap as _;
use swarm_model::subnet::Subnet;

use super::entry;
use super::handshake::Step;
use super::peer::Peer;
use crate::change::new_subnets;
use crate::control::{Hello, PeerStatus};
use crate::frames::{
    Cipher, Credentials, Greeting, Opener, Own, Sealer, Start, Terms, Ticket, addresses,
    ipv6_addresses,
};
use crate::ipv6::Prefix;
use crate::time::{now, sequence};
use crate::topology::Topology;

/// Maximum number of tickets for one node that are valid at the same time.
const TICKETS_MAX: usize = 4;
/// How long a replaced ticket stays valid. Two tickets that are issued less than this time apart do not replace
/// each other. The reason is that two nodes may start a key exchange at the same moment, and the tickets can then
/// arrive in either order.
const OVERLAP: Duration = Duration::from_secs(30);

/// Up to this many peers get a key before their first packet. That also opens the way through a NAT.
const FEW_PEERS: usize = 16;

/// A ticket that this node has issued.
#[derive(Debug, Clone)]
struct Issued {
    ticket: Ticket,
    at: Instant,
    peer: Arc<Peer>,
    /// `None` until the other node's [`Start`] is known.
    opener: Option<Arc<Opener>>,
}

impl Issued {
    /// Whether a frame with this ticket has arrived.
    fn is_used(&self) -> bool {
        self.opener.as_ref().is_some_and(|opener| opener.count() > 0)
    }
}

/// An immutable snapshot of all peers, for the threads that forward packets.
#[derive(Debug, Clone, Default)]
pub(super) struct Routes {
    pub(super) peers: BTreeMap<NodeId, Arc<Peer>>,
    /// The number of each peer, from [`entry::numbers`].
    numbers: BTreeMap<NodeId, u32>,
    /// The peers by their numbers.
    entries: HashMap<u32, Arc<Peer>>,
    /// Copies share this map: a change copies the routes if a packet is on its way.
    remote: imbl::HashMap<Ipv4Addr, Arc<Peer>>,
    local: HashSet<Ipv4Addr>,
    subnets: Vec<Subnet>,
    /// `None` if no network has IPv6.
    prefix: Option<Prefix>,
    /// The tickets by their numbers.
    issued: BTreeMap<u32, Issued>,
    /// The ticket numbers in `issued`, oldest first.
    order: Vec<u32>,
    /// The peers by their addresses in the cluster state.
    pub(super) places: HashMap<SocketAddr, Arc<Peer>>,
    credentials: Option<Credentials>,
}

impl Routes {
    fn add_tasks(&mut self, topology: &Topology) {
        let owner =
            |(address, node): (&Ipv4Addr, &NodeId)| Some((*address, self.peers.get(node)?.clone()));
        self.remote.extend(topology.remote.iter().filter_map(owner));
        self.local.extend(topology.tasks.values().flat_map(|task| task.addresses.values()));
    }

    /// A ticket number that is not in use. The number 0 stands for no ticket.
    fn free_number(&self) -> Result<u32, String> {
        let numbers = random::<16>()?;
        let mut candidates =
            numbers.windows(3).map(|it| u32::from_be_bytes([0, it[0], it[1], it[2]]));
        candidates.find(|it| *it > 0 && !self.issued.contains_key(it)).ok_or_else(taken)
    }

    /// All nodes.
    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Peer>> {
        self.peers.values()
    }

    /// The node that hosts the destination container of a packet.
    pub(super) fn to(&self, packet: &[u8]) -> Option<&Arc<Peer>> {
        let ipv6 = || self.ipv4_of(packet)?[1];
        self.remote.get(&addresses(packet).map(|(_, to)| to).or_else(ipv6)?)
    }

    /// The IPv4 forms of the source and destination addresses of an IPv6 packet. An address outside the cluster
    /// has no IPv4 form.
    fn ipv4_of(&self, packet: &[u8]) -> Option<[Option<Ipv4Addr>; 2]> {
        let (prefix, (from, to)) = (self.prefix?, ipv6_addresses(packet)?);
        Some([prefix.ipv4(from), prefix.ipv4(to)])
    }

    /// The peer with this number. Replies to an outside client return through the peer that the client has
    /// connected to.
    pub(super) fn entered(&self, number: u32) -> Option<&Arc<Peer>> {
        self.entries.get(&number)
    }

    /// The node that sends frames with this ticket number, and the key that decrypts those frames.
    pub(super) fn from(&self, ticket: u32) -> Option<(&Arc<Peer>, &Arc<Opener>)> {
        let issued = self.issued.get(&ticket)?;
        Some((&issued.peer, issued.opener.as_ref()?))
    }

    /// The destination of a packet from `peer`; `None` if the peer is not allowed to use the packet's addresses.
    pub(super) fn admit(&self, peer: &Peer, packet: &[u8]) -> Option<Destination> {
        if let Some(both) = addresses(packet) {
            return self.place(peer, both);
        }
        match self.ipv4_of(packet)? {
            [Some(from), to] => {
                let is_allowed = self.remote.get(&from)?.node == peer.node
                    && to.is_none_or(|to| self.local.contains(&to));
                is_allowed.then_some(Destination::Containers)
            }
            [None, Some(to)] if self.local.contains(&to) => {
                self.numbers.get(&peer.node).copied().map(Destination::Entered)
            }
            [None, _] => None,
        }
    }

    /// Like [`Self::admit`], for the source and destination addresses of an IPv4 packet.
    fn place(&self, peer: &Peer, (from, to): (Ipv4Addr, Ipv4Addr)) -> Option<Destination> {
        let is_container =
            |address| self.local.contains(&address) || self.remote.contains_key(&address);
        let is_answer = || !is_container(to);
        match self.remote.get(&from) {
            Some(owner) if owner.node != peer.node => None,
            Some(_) => (self.local.contains(&to) || is_answer()).then_some(Destination::Containers),
            None if !self.local.contains(&to) || !self.may_be_outside(from) => None,
            None => self.numbers.get(&peer.node).copied().map(Destination::Entered),
        }
    }

    /// Whether an outside client can have this address. An unknown address inside a network is either forged, or
    /// belongs to a task that this node does not know yet. Dropping a packet from such an address is safe, because
    /// a real task retransmits the packet.
    fn may_be_outside(&self, address: Ipv4Addr) -> bool {
        let is_in_network = self.subnets.iter().any(|subnet| subnet.contains(address));
        !is_in_network && !address.is_loopback() && !self.local.contains(&address)
    }
}

/// The device that gets a packet from another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Destination {
    /// The overlay device: the packet is for a local container, or is a reply to an outside client. The kernel
    /// forwards a reply only if the client's connection entered the cluster at this node.
    Containers,
    /// The ingress device: an outside client has sent the packet through the node with this number.
    Entered(u32),
}

/// All peers.
#[derive(Debug)]
pub(super) struct Peers {
    start: Start,
    routes: RwLock<Arc<Routes>>,
    silent: RwLock<BTreeSet<NodeId>>,
}

impl Peers {
    /// Generates the [`Start`] of this process.
    ///
    /// # Errors
    /// When the machine's random number generator fails.
    pub(super) fn new() -> Result<Self, String> {
        Ok(Self { start: Start(random()?), routes: RwLock::default(), silent: RwLock::default() })
    }

    pub(super) fn routes(&self) -> Arc<Routes> {
        self.routes.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn change<T>(&self, change: impl FnOnce(&mut Routes) -> T) -> T {
        let mut routes = self.routes.write().unwrap_or_else(PoisonError::into_inner);
        change(Arc::make_mut(&mut routes))
    }

    /// Sets the peers. The keys of removed nodes are dropped.
    pub(super) fn set_nodes(&self, topology: &Topology) {
        self.change(|Routes { peers, numbers, entries, issued, order, places, .. }| {
            peers.retain(|node, _| topology.peers.contains_key(node));
            places.clear();
            for (node, place) in &topology.peers {
                let peer = peers.entry(*node).or_insert_with(|| Arc::new(Peer::new(*node, *place)));
                peer.set_metered(topology.metered.contains(node));
                peer.set_identity(topology.identities.get(node).copied());
                peer.expect_at(*place);
                if topology.peers.len() <= FEW_PEERS && !peer.has_key() {
                    peer.request_key();
                }
                places.insert(*place, peer.clone());
            }
            *numbers = entry::numbers(peers);
            *entries = numbers.iter().map(|(node, it)| (*it, peers[node].clone())).collect();
            issued.retain(|_, issued| peers.contains_key(&issued.peer.node));
            order.retain(|number| issued.contains_key(number));
        });
    }

    /// Sets the peers and the addresses of tasks.
    pub(super) fn set(&self, topology: &Topology) {
        self.set_nodes(topology);
        self.change(|routes| {
            routes.remote.clear();
            routes.local.clear();
            routes.add_tasks(topology);
            routes.subnets = topology.networks.values().map(|network| network.subnet).collect();
            routes.prefix = topology.ipv6.as_ref().map(|ipv6| ipv6.prefix);
        });
    }

    /// Applies a change in one part of the topology: replaces the task addresses in `before` with those in
    /// `after`. `places` are the addresses of all nodes.
    pub(super) fn change_tasks(
        &self,
        [before, after]: [&Topology; 2],
        places: &BTreeMap<NodeId, SocketAddr>,
    ) {
        self.change(|routes| {
            for address in before.addresses() {
                routes.remote.remove(&address);
                routes.local.remove(&address);
            }
            routes.add_tasks(after);
            if let Some(subnets) = new_subnets([before, after]) {
                routes.subnets = subnets;
            }
            // Set the nodes' addresses again, because the change may mean that a silent node is back.
            routes
                .all()
                .zip(places.values())
                .filter(|it| !it.0.is_metered())
                .for_each(|(peer, place)| peer.expect_at(*place));
        });
    }

    /// Takes the credentials of a new daemon. A copy of this node may have agreed on other keys meanwhile.
    pub(super) fn identify(&self, credentials: Option<Credentials>) {
        self.change(|routes| routes.credentials = credentials);
        for peer in self.routes().all() {
            peer.handshake().end();
            if peer.has_key() {
                peer.request_key();
            }
        }
    }

    /// The offer to send to `peer` now, if any, and the time of the next call.
    pub(super) fn offer_due(&self, peer: &Peer) -> (Option<Vec<u8>>, Option<Instant>) {
        if !peer.needs_key() {
            peer.handshake().end();
            return (None, None);
        }
        // The routes are always locked before a handshake.
        let routes = self.routes();
        peer.handshake().due(now(), peer.is_metered(), || self.greet(&routes, peer.node, None))
    }

    fn greet(&self, routes: &Routes, node: NodeId, offer: Option<&Greeting>) -> Option<Own> {
        let (start, cipher) = (self.start, Cipher::here());
        let terms =
            Terms { sequence: sequence(), start, number: routes.free_number().ok()?, cipher };
        Own::new(routes.credentials.as_ref()?, node, terms, offer)
    }

    /// Handles a greeting; `None` if it is refused. Returns the answer to send, if there is one.
    pub(super) fn hear(&self, theirs: &Greeting, from: SocketAddr) -> Option<Option<Vec<u8>>> {
        let (routes, node) = (self.routes(), theirs.sender());
        let peer = routes.peers.get(&node)?;
        let is_expected = peer.place() == from;
        let step =
            peer.handshake().hear(now(), routes.credentials.as_ref()?, theirs, is_expected)?;
        let own = match step {
            Step::Repeat(answer) => return Some(Some(answer)),
            Step::Answer => self.greet(&routes, node, Some(theirs))?,
            Step::Accept(offer) => *offer,
        };
        let answer = own.greeting.answers().map(|_| own.greeting.bytes.clone());
        let [issued, used] = own.agree(theirs)?;
        self.admit(node, &issued, Some(theirs.terms().start)).ok()?;
        self.install(node, &used, answer.as_ref().map(|_| issued.number)).ok()?;
        if let Some(answer) = &answer {
            peer.handshake().answered = [theirs.bytes.clone(), answer.clone()];
        }
        Some(answer)
    }

    /// Issues a ticket to a node. The ticket's key can be derived only after the node has answered.
    pub(super) fn offer(&self, node: NodeId) -> Result<Hello, String> {
        self.issue(node, None)
    }

    /// Accepts the ticket in a node's offer, and issues one in return.
    pub(super) fn answer(&self, node: NodeId, hello: &Hello) -> Result<Hello, String> {
        let own = self.issue(node, Some(hello.start))?;
        self.install(node, &hello.ticket, Some(own.ticket.number))?;
        Ok(own)
    }

    /// Accepts the ticket in the answer to an offer.
    pub(super) fn accept(&self, node: NodeId, hello: &Hello) -> Result<(), String> {
        self.change(|routes| {
            for issued in routes.issued.values_mut() {
                if issued.peer.node == node && issued.opener.is_none() {
                    issued.opener = Some(Arc::new(Opener::new(&issued.ticket, hello.start)));
                }
            }
        });
        self.install(node, &hello.ticket, None)
    }

    fn issue(&self, node: NodeId, sender: Option<Start>) -> Result<Hello, String> {
        let ticket = Ticket {
            number: self.routes().free_number()?,
            cipher: Cipher::here(),
            secret: random()?,
        };
        self.admit(node, &ticket, sender).map(|()| Hello { start: self.start, ticket })
    }

    /// Accepts the frames of `node` that have this ticket.
    fn admit(&self, node: NodeId, ticket: &Ticket, sender: Option<Start>) -> Result<(), String> {
        self.change(|routes| {
            let (peer, number) =
                (routes.peers.get(&node).ok_or_else(unknown)?.clone(), ticket.number);
            if routes.issued.contains_key(&number) {
                return Err(taken());
            }
            let opener = sender.map(|start| Arc::new(Opener::new(ticket, start)));
            let Routes { issued, order, .. } = routes;
            if sender.is_none() {
                // Drop earlier offers that were never answered, so that they do not displace keys that the node
                // still uses.
                issued.retain(|_, it| it.peer.node != node || it.opener.is_some());
                order.retain(|number| issued.contains_key(number));
            }
            let mut own: Vec<u32> =
                order.iter().copied().filter(|it| issued[it].peer.node == node).collect();
            // Keep the ticket that the node uses, because the newer tickets may never have reached the node.
            if let Some(used) = own.iter().rposition(|it| issued[it].is_used()) {
                own[used..].rotate_left(1);
            }
            for oldest in own.iter().rev().skip(TICKETS_MAX - 1) {
                issued.remove(oldest);
                order.retain(|number| number != oldest);
            }
            routes
                .issued
                .insert(number, Issued { ticket: ticket.clone(), at: now(), peer, opener });
            routes.order.push(number);
            Ok(())
        })
    }

    /// See [`Peer::install`].
    fn install(&self, node: NodeId, ticket: &Ticket, confirms: Option<u32>) -> Result<(), String> {
        let routes = self.routes();
        let peer = routes.peers.get(&node).ok_or_else(unknown)?;
        if !peer.has_key_for(ticket) {
            peer.install(Sealer::new(ticket, self.start, peer.counter.clone()), confirms);
        }
        Ok(())
    }

    /// Drops old tickets whose nodes now use a newer ticket, once [`OVERLAP`] has passed. Returns the time at
    /// which the next ticket is due to be dropped.
    pub(super) fn retire(&self, now: Instant) -> Option<Instant> {
        let routes = self.routes();
        let all = || routes.order.iter().filter_map(|number| routes.issued.get(number));
        let used = all().filter(|it| it.is_used());
        let newest: BTreeMap<NodeId, Instant> = used.map(|it| (it.peer.node, it.at)).into_map();
        let end = |old: &Issued| {
            let successor = newest.get(&old.peer.node).filter(|at| old.at + OVERLAP <= **at)?;
            Some((old.ticket.number, *successor + OVERLAP))
        };
        let (due, later): (Vec<_>, Vec<_>) =
            all().filter_map(end).partition(|(_, end)| *end <= now);
        drop(routes);
        for (number, _) in due {
            self.change(|routes| {
                routes.issued.remove(&number);
                routes.order.retain(|other| *other != number);
            });
        }
        later.into_iter().map(|(_, end)| end).min()
    }

    /// The nodes that did not answer at the last [`Self::find_silent`].
    pub(super) fn silent(&self) -> BTreeSet<NodeId> {
        self.silent.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns whether the set of silent nodes has changed.
    pub(super) fn find_silent(&self) -> bool {
        let now: BTreeSet<_> =
            self.routes().all().filter(|peer| peer.is_silent()).map(|peer| peer.node).collect();
        let mut silent = self.silent.write().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut *silent, now) != *silent
    }

    pub(super) fn status(&self) -> BTreeMap<NodeId, PeerStatus> {
        self.routes().peers.iter().map(|(node, peer)| (*node, peer.status())).into_map()
    }
}

fn taken() -> String {
    "no ticket number is free: try again".to_owned()
}

fn unknown() -> String {
    "this node does not know the peer yet".to_owned()
}

fn random<const LENGTH: usize>() -> Result<[u8; LENGTH], String> {
    let mut bytes = [0; LENGTH];
    let issued = SystemRandom::new().fill(&mut bytes);
    issued
        .map(|()| bytes)
        .map_err(|_unspecified| "this machine's random number generator failed".to_owned())
}

#[cfg(test)]
mod tests;
