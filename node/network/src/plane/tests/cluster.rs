//! Runs the nodes on a virtual clock, stands in for their daemons, and checks each delivered packet.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use swarm_model::id::{NodeId, ObjectId, TaskId};

use super::faults::{Fault, Faults, Flight, Random};
use super::keys::{credentials, identity};
use super::node::{Node, Output};
use crate::control::PeerStatus;
use crate::frames::Joined;
use crate::kernel::TUN_HEADER;
use crate::plane::forward::Source;
use crate::plane::network::MTU;
use crate::plane::path::Way;
use crate::time::{SIMULATED, now};
use crate::topology::{LocalTask, Topology};

pub(super) const NODES: usize = 3;

const ICMP: u8 = 1;
const UDP: u8 = 17;

pub(super) fn id(node: usize) -> NodeId {
    NodeId::from_raw(u128::try_from(node).unwrap() + 1)
}

/// The address of the node's only container.
fn container(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 0, u8::try_from(node).unwrap() + 1)
}

/// Each sender with each receiver.
pub(super) fn pairs() -> impl Iterator<Item = (usize, usize)> {
    (0..NODES).flat_map(|from| (0..NODES).map(move |to| (from, to))).filter(|(from, to)| from != to)
}

/// A packet that a container has sent.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Sent {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) is_large: bool,
    pub(super) is_delivered: bool,
    packet: Vec<u8>,
}

#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) nodes: Vec<Node>,
    pub(super) random: Random,
    /// All packets so far. Each packet contains its index.
    pub(super) sent: Vec<Sent>,
    /// The number of frames so far.
    pub(super) frames: usize,
    faults: Faults,
    /// The frames by their time of arrival, each with its source address.
    flights: BTreeMap<(Instant, usize), (SocketAddr, Flight)>,
    /// The nodes' addresses according to the cluster state.
    announced: Vec<SocketAddr>,
    removed: Option<usize>,
    /// The number of members. Only the first [`NODES`] run, and have a container.
    members: usize,
}

impl Cluster {
    pub(super) fn new(seed: u64) -> Self {
        Self::among(seed, NODES)
    }

    pub(super) fn among(seed: u64, members: usize) -> Self {
        println!("seed {seed}");
        SIMULATED.set(Some(now()));
        let announced: Vec<_> =
            (1..).take(NODES).map(|it| SocketAddr::from(([192, 0, 2, it], 1))).collect();
        let nodes = announced.iter().copied().map(Node::new).collect();
        let (sent, frames, faults, flights, removed) = Default::default();
        let mut cluster = Self {
            nodes,
            random: Random(seed),
            sent,
            frames,
            faults,
            flights,
            announced,
            removed,
            members,
        };
        cluster.heal();
        cluster
    }

    /// What `from` knows about its path to `to`.
    pub(super) fn status(&self, from: usize, to: usize) -> PeerStatus {
        self.nodes[from].peers.status().remove(&id(to)).unwrap_or_default()
    }

    pub(super) fn begin(&mut self, fault: Fault, node: usize) {
        println!("{fault:?} at node {node}");
        self.faults.0.push((fault, node));
        let it = &mut self.nodes[node];
        match fault {
            Fault::NewAddress => it.address.set_port(it.address.port() + 1),

            Fault::Restart => {
                *it = Node::new(it.address);
                self.set_topology(node);
            }
            _ => {}
        }
    }

    /// Ends all faults.
    pub(super) fn heal(&mut self) {
        println!("no faults");
        let faults = std::mem::take(&mut self.faults);
        let addresses: Vec<_> = self.nodes.iter().map(|it| it.address).collect();
        let has_moved = std::mem::replace(&mut self.announced, addresses) != self.announced;
        for node in 0..NODES {
            if has_moved || faults.has(Fault::DaemonDown, &[node]) || self.sent.is_empty() {
                self.set_topology(node);
            }
        }
    }

    /// Removes a node from the cluster. The node does not learn this, and the links still carry its frames.
    pub(super) fn remove(&mut self, node: usize) {
        self.removed = Some(node);
        (0..NODES).filter(|it| *it != node).for_each(|it| self.set_topology(it));
    }

    fn set_topology(&self, node: usize) {
        if self.faults.has(Fault::DaemonDown, &[node]) {
            return;
        }
        let others = (0..NODES).filter(|it| *it != node && Some(*it) != self.removed);
        let addresses = BTreeMap::from([(ObjectId::from_raw(1), container(node))]);
        let idle = (NODES..self.members)
            .map(|it| (id(it), ([198, 51, 100, 1], u16::try_from(it).unwrap()).into()));
        self.nodes[node].peers.identify(Some(credentials(node, 1, node)));
        self.nodes[node].peers.set(&Topology {
            tasks: BTreeMap::from([(
                TaskId::from_raw(1),
                LocalTask { addresses, ..LocalTask::default() },
            )]),
            remote: others.clone().map(|it| (container(it), id(it))).collect(),
            peers: others.map(|it| (id(it), self.announced[it])).chain(idle).collect(),
            identities: (0..self.members).map(|it| (id(it), identity(it))).collect(),
            ..Topology::default()
        });
        self.nodes[node].paths.check();
    }

    /// Does what the daemon of `from` does if its data plane asks for a key for `to`.
    fn exchange_keys(&self, from: usize, to: usize) {
        let has = |fault| self.faults.has(fault, &[from, to]);

        let (caller, callee) = (&self.nodes[from], &self.nodes[to]);
        if !self.status(from, to).wants_key || has(Fault::DaemonDown) || has(Fault::Partition) {
            return;
        }
        let answer =
            caller.peers.offer(id(to)).and_then(|offer| callee.peers.answer(id(from), &offer));
        if let Ok(answer) = answer
            && !has(Fault::NoKeyExchange)
        {
            caller.peers.accept(id(to), &answer).unwrap();
            caller.paths.check();
        }
    }

    /// Lets `time` pass. At each `interval`, each container sends a small and a large packet to each other
    /// container. Returns these packets.
    pub(super) fn run(&mut self, time: Duration, interval: Duration) -> &[Sent] {
        let (first, end) = (self.sent.len(), now() + time);
        while now() < end {
            pairs().for_each(|(from, to)| self.exchange_keys(from, to));
            for (from, to) in pairs() {
                self.send(from, to, false);
                self.send(from, to, true);
            }
            self.run_until(end.min(now() + interval));
        }
        &self.sent[first..]
    }

    pub(super) fn send(&mut self, from: usize, to: usize, is_large: bool) {
        let (index, length) =
            (self.sent.len(), if is_large { u16::try_from(MTU).unwrap() } else { 100 });
        let mut packet = vec![index.to_le_bytes()[0]; length.into()];
        let [high, low] = length.to_be_bytes();
        // The flag "don't fragment" is set.
        packet[..12].copy_from_slice(&[0x45, 0, high, low, 0, 0, 0x40, 0, 64, UDP, 0, 0]);
        packet[12..16].copy_from_slice(&container(from).octets());
        packet[16..20].copy_from_slice(&container(to).octets());
        *packet.last_chunk_mut().unwrap() = index.to_be_bytes();
        self.nodes[from].forwarder.forward([0; TUN_HEADER], &packet, &mut Vec::new());
        self.sent.push(Sent { from, to, is_large, is_delivered: false, packet });
    }

    pub(super) fn run_until(&mut self, end: Instant) {
        loop {
            (0..NODES).for_each(|node| self.step(node));
            let arrival = self.flights.first_key_value().map(|((at, _), _)| *at);
            let next = self.nodes.iter().filter_map(|it| it.next_check).chain(arrival).min();
            let Some(next) = next.filter(|next| *next < end) else {
                return SIMULATED.set(Some(end));
            };
            SIMULATED.set(Some(next));
            while let Some(entry) = self.flights.first_entry().filter(|it| it.key().0 == next) {
                let (address, Flight { from, to, way, mut frame }) = entry.remove();
                let source = match way {
                    Way::Direct => Source::Direct(address),
                    Way::Mesh => Source::Mesh(id(from)),
                };
                let each = frame.len();
                self.nodes[to].forwarder.receive(&mut frame, each, source, &mut Joined::default());
            }
        }
    }

    /// Lets a node check its paths, and passes on everything that the node has written.
    fn step(&mut self, from: usize) {
        self.nodes[from].check_if_due(now());
        for output in self.nodes[from].forwarder.wire.0.take() {
            let (to, way, frame) = match output {
                Output::Direct(to, frame) => {
                    (self.nodes.iter().position(|it| it.address == to), Way::Direct, frame)
                }
                Output::Mesh(to, frame) => ((0..NODES).find(|it| id(*it) == to), Way::Mesh, frame),
                Output::Packet(packet) => {
                    self.deliver(from, &packet);
                    continue;
                }
            };
            let Some(to) = to else { continue };
            assert_ne!(Some(to), self.removed, "a frame is sent to a removed node");
            for (delay, flight) in
                self.faults.carry(Flight { from, to, way, frame }, &mut self.random)
            {
                self.frames += 1;
                self.flights
                    .insert((now() + delay, self.frames), (self.nodes[from].address, flight));
            }
        }
    }

    fn deliver(&mut self, node: usize, packet: &[u8]) {
        // The node has refused a packet of its own container as too large.
        if packet[9] == ICMP {
            return;
        }
        let sent = &mut self.sent[usize::from_be_bytes(*packet.last_chunk().unwrap())];
        assert!(sent.packet == packet && sent.to == node, "a packet is altered or misrouted");
        assert!(!sent.is_delivered, "a packet is delivered twice");
        assert_ne!(Some(sent.from), self.removed, "a packet of a removed node is delivered");
        sent.is_delivered = true;
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        SIMULATED.set(None);
    }
}
