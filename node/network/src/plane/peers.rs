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
use swarm_model::subnet::Subnet;

use super::entry;
use super::peer::Peer;
use crate::control::{Hello, PeerStatus};
use crate::frames::{Cipher, Opener, Sealer, Start, Ticket, addresses, ipv6_addresses};
use crate::ipv6::Prefix;
use crate::time::now;
use crate::topology::Topology;

/// Maximum number of tickets for one node that are valid at the same time.
const TICKETS_MAX: usize = 4;
/// How long a replaced ticket stays valid. Two tickets that are issued less than this time apart do not replace
/// each other. The reason is that two nodes may start a key exchange at the same moment, and the tickets can then
/// arrive in either order.
const OVERLAP: Duration = Duration::from_secs(30);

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
    peers: BTreeMap<NodeId, Arc<Peer>>,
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
}

impl Routes {
    fn add_tasks(&mut self, topology: &Topology) {
        let owner =
            |(address, node): (&Ipv4Addr, &NodeId)| Some((*address, self.peers.get(node)?.clone()));
        self.remote.extend(topology.remote.iter().filter_map(owner));
        self.local.extend(topology.tasks.values().flat_map(|task| task.addresses.values()));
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
}

impl Peers {
    /// Generates the [`Start`] of this process.
    ///
    /// # Errors
    /// When the machine's random number generator fails.
    pub(super) fn new() -> Result<Self, String> {
        Ok(Self { start: Start(random()?), routes: RwLock::default() })
    }

    pub(super) fn routes(&self) -> Arc<Routes> {
        self.routes.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn change<T>(&self, change: impl FnOnce(&mut Routes) -> T) -> T {
        let mut routes = self.routes.write().unwrap_or_else(PoisonError::into_inner);
        change(Arc::make_mut(&mut routes))
    }

    /// Sets the peers and the addresses of tasks. The keys of removed nodes are dropped.
    pub(super) fn set(&self, topology: &Topology) {
        self.change(|routes| {
            routes.peers.retain(|node, _| topology.peers.contains_key(node));
            for (node, place) in &topology.peers {
                let new = || Arc::new(Peer::new(*node, *place));
                let peer = routes.peers.entry(*node).or_insert_with(new);
                peer.set_metered(topology.metered.contains(node));
                peer.is_one_of_many.store(
                    topology.peers.len() > crate::control::FEW_PEERS,
                    std::sync::atomic::Ordering::Relaxed,
                );
                peer.expect_at(*place);
            }
            let Routes { peers, numbers, entries, issued, order, .. } = routes;
            *numbers = entry::numbers(peers);
            *entries = numbers.iter().map(|(node, it)| (*it, peers[node].clone())).collect();
            issued.retain(|_, issued| peers.contains_key(&issued.peer.node));
            order.retain(|number| issued.contains_key(number));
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
            // Set the nodes' addresses again, because the change may mean that a silent node is back.
            routes
                .all()
                .zip(places.values())
                .filter(|it| !it.0.is_metered())
                .for_each(|(peer, place)| peer.expect_at(*place));
        });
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
        let (secret, numbers) = (random()?, random::<16>()?);
        self.change(|routes| {
            let peer = routes.peers.get(&node).ok_or_else(unknown)?.clone();
            let candidates =
                numbers.windows(3).map(|it| u32::from_be_bytes([0, it[0], it[1], it[2]]));
            // The number 0 stands for no ticket.
            let free = |number: &u32| *number > 0 && !routes.issued.contains_key(number);
            let number =
                candidates.into_iter().find(free).ok_or("no ticket number is free: try again")?;
            let ticket = Ticket { number, cipher: Cipher::here(), secret };
            let opener = sender.map(|start| Arc::new(Opener::new(&ticket, start)));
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
            Ok(Hello { start: self.start, ticket })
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
        let newest: BTreeMap<NodeId, Instant> = used.map(|it| (it.peer.node, it.at)).collect();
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

    /// The nodes that do not answer.
    pub(super) fn silent(&self) -> BTreeSet<NodeId> {
        let routes = self.routes();
        routes.all().filter(|peer| peer.is_silent()).map(|peer| peer.node).collect()
    }

    pub(super) fn status(&self) -> BTreeMap<NodeId, PeerStatus> {
        self.routes().peers.iter().map(|(node, peer)| (*node, peer.status())).collect()
    }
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
mod tests {
    use super::*;
    use crate::ipv6::Ipv6;
    use crate::topology::LocalTask;
    use swarm_model::id::{ClusterId, ObjectId, TaskId};

    fn knowing(other: NodeId) -> Peers {
        let peers = Peers::new().unwrap();
        let place = "127.0.0.1:1".parse().unwrap();
        peers.set(&Topology { peers: BTreeMap::from([(other, place)]), ..Topology::default() });
        peers
    }

    /// Sends one frame from `from` to `to`, whose id is `node`. Returns whether `to` accepts the frame.
    fn send(from: &Peers, to: &Peers, node: NodeId) -> bool {
        let mut frame = Vec::new();
        let routes = from.routes();
        let Some(sealer) = routes.peers[&node].sealer() else { return false };
        sealer.seal([b"packet", b""], &mut frame);
        let routes = to.routes();
        let opener = Opener::number(&frame).and_then(|number| routes.from(number));
        opener.is_some_and(|(_, opener)| opener.open(&mut frame).is_some())
    }

    #[test]
    fn two_nodes_agree_on_keys_and_replace_them() {
        let [a, b] = [1, 2].map(NodeId::from_raw);
        let (at_a, at_b) = (knowing(b), knowing(a));
        for _round in 0..9 {
            let offer = at_a.offer(b).unwrap();
            let answer = at_b.answer(a, &offer).unwrap();
            at_a.accept(b, &answer).unwrap();
            // A repeated call changes nothing.
            at_a.accept(b, &answer).unwrap();
            assert!(send(&at_a, &at_b, b) && send(&at_b, &at_a, a));
        }
        assert_eq!(at_a.routes().issued.len(), TICKETS_MAX);
        at_a.set(&Topology::default());
        assert!(at_a.routes().issued.is_empty(), "the keys of a removed node are dropped");
        assert!(at_a.offer(b).is_err());
    }

    #[test]
    fn offers_that_cross_lose_no_frame() {
        let [a, b] = [1, 2].map(NodeId::from_raw);
        let (at_a, at_b) = (knowing(b), knowing(a));
        let check = || assert!(send(&at_a, &at_b, b) && send(&at_b, &at_a, a));
        let answer = at_b.answer(a, &at_a.offer(b).unwrap()).unwrap();
        at_a.accept(b, &answer).unwrap();
        // The first frame confirms the key.
        at_b.routes().peers[&a].heard(answer.ticket.number, 1);
        for _round in 0..9 {
            let (offer_of_a, offer_of_b) = (at_a.offer(b).unwrap(), at_b.offer(a).unwrap());
            check();
            let answer_of_a = at_a.answer(b, &offer_of_b).unwrap();
            check();
            let answer_of_b = at_b.answer(a, &offer_of_a).unwrap();
            check();
            at_a.accept(b, &answer_of_b).unwrap();
            check();
            at_b.accept(a, &answer_of_a).unwrap();
            check();
        }
    }

    #[test]
    fn a_node_that_does_not_answer_keeps_its_key() {
        let [a, b] = [1, 2].map(NodeId::from_raw);
        let (at_a, at_b) = (knowing(b), knowing(a));
        let answer = at_b.answer(a, &at_a.offer(b).unwrap()).unwrap();
        at_a.accept(b, &answer).unwrap();
        for _attempt in 0..9 {
            at_a.offer(b).unwrap();
        }
        assert!(send(&at_b, &at_a, a));
    }

    #[test]
    fn packets_of_other_nodes_have_their_places() {
        // With these ids, `entry::numbers` has to resolve a collision between the two nodes' numbers.
        let [a, b] = [1, 1 << 32].map(NodeId::from_raw);
        let [local, of_a, of_b, outside, other] =
            [1, 2, 3, 4, 5].map(|last| Ipv4Addr::new(10, 0, 0, last));
        let [prefix, foreign] = [1, 2].map(|id| Prefix::of(ClusterId::from_raw(id)));
        let peers = Peers::new().unwrap();
        let task = LocalTask {
            addresses: BTreeMap::from([(ObjectId::from_raw(1), local)]),
            ..LocalTask::default()
        };
        peers.set(&Topology {
            tasks: BTreeMap::from([(TaskId::from_raw(1), task)]),
            ipv6: Some(Ipv6 { prefix, networks: BTreeSet::new() }),
            remote: BTreeMap::from([(of_a, a), (of_b, b)]),
            peers: [a, b].map(|node| (node, "127.0.0.1:1".parse().unwrap())).into(),
            ..Topology::default()
        });
        let routes = peers.routes();
        let place = |from, to| routes.place(&routes.peers[&a], (from, to));
        assert_eq!(place(of_a, local), Some(Destination::Containers));
        assert_eq!(place(of_a, outside), Some(Destination::Containers), "a reply to a client");
        for node in [a, b] {
            let place = routes.place(&routes.peers[&node], (outside, local));
            let Some(Destination::Entered(number)) = place else { panic!("{place:?}") };
            assert_eq!(routes.entered(number).map(|peer| peer.node), Some(node));
        }
        for (from, to) in
            [(of_b, local), (of_a, of_b), (local, local), (outside, other), (outside, of_b)]
        {
            assert_eq!(place(from, to), None, "{from} {to}");
        }
        let all = [local, of_a, of_b, outside].into_iter();
        let all: Vec<_> = all.flat_map(|it| [prefix.address(it), foreign.address(it)]).collect();
        for (from, to) in all.iter().flat_map(|from| all.iter().map(move |to| (*from, *to))) {
            let packet = [&[0x60; 8][..], &from.octets(), &to.octets()].concat();
            let expected = match (prefix.ipv4(from), prefix.ipv4(to)) {
                (Some(from), to) if from == of_a && to.is_none_or(|to| to == local) => {
                    Some(Destination::Containers)
                }
                (None, Some(to)) if to == local => Some(Destination::Entered(routes.numbers[&a])),
                _ => None,
            };
            assert_eq!(routes.admit(&routes.peers[&a], &packet), expected, "{from} {to}");
        }
    }

    #[test]
    fn a_node_that_restarted_uses_no_key_again() {
        let [a, b] = [1, 2].map(NodeId::from_raw);
        let (at_a, at_b) = (knowing(b), knowing(a));
        let offer = at_a.offer(b).unwrap();
        let answer = at_b.answer(a, &offer).unwrap();
        at_a.accept(b, &answer).unwrap();
        let restarted = knowing(a);
        let _late = restarted.answer(a, &offer).unwrap();
        assert!(!send(&restarted, &at_a, a), "the same ticket gives another key after a restart");
    }

    #[test]
    fn a_ticket_that_arrives_again_after_its_successor_uses_no_counter_again() {
        let [a, b] = [1, 2].map(NodeId::from_raw);
        let (at_a, at_b) = (knowing(b), knowing(a));
        let answers = [(); 2].map(|()| at_b.answer(a, &at_a.offer(b).unwrap()).unwrap());
        for answer in [&answers[0], &answers[1], &answers[0]] {
            at_a.accept(b, answer).unwrap();
            assert!(
                send(&at_a, &at_b, b),
                "the frame has a new counter, so it does not count as a replay"
            );
        }
    }

    #[test]
    fn an_old_key_ends_soon_after_its_node_uses_a_new_one() {
        let [a, b] = [1, 2].map(NodeId::from_raw);
        let (at_a, at_b) = (knowing(b), knowing(a));
        let answer = || at_b.answer(a, &at_a.offer(b).unwrap()).unwrap();
        at_a.accept(b, &answer()).unwrap();
        at_b.change(|routes| routes.issued.values_mut().for_each(|it| it.at -= OVERLAP));
        let new = answer();
        assert_eq!(at_b.retire(now() + 9 * OVERLAP), None);
        assert!(send(&at_a, &at_b, b), "the old key is valid until the new one is used");
        at_a.accept(b, &new).unwrap();
        assert!(send(&at_a, &at_b, b));
        let end = at_b.retire(now()).expect("the old key stays valid for frames in flight");
        assert_eq!(at_b.routes().issued.len(), 2);
        assert_eq!(at_b.retire(end), None);
        assert_eq!(at_b.routes().order, [new.ticket.number]);
        assert!(send(&at_a, &at_b, b));
    }
}
