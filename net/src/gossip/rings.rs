//! Chooses the few peers that a node talks to, so that its connections do not grow with the cluster.
//!
//! The nodes that are not down stand on three rings, in the order of three hashes of their ids. All nodes compute
//! the same rings, and a node that comes or goes only affects those next to it. Source: Suresh et al., "Stable and
//! Consistent Membership at Scale with Rapid" (2018).

use std::collections::BTreeSet;

use swarm_model::id::NodeId;

/// A node with at most this many peers talks to all of them.
pub(super) const FEW: usize = 8;
const RINGS: usize = 3;

/// A hash that is part of the protocol: all versions must compute the same. Each step is that of SplitMix64.
pub(super) fn hash(words: &[u128]) -> u64 {
    let halves = words.iter().flat_map(|word| [word >> 64, word & u128::from(u64::MAX)]);
    halves.fold(0, |state: u64, half| {
        let half = u64::try_from(half).expect("has 64 bits");
        let mixed = (state ^ half).wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    })
}

/// The peers of one node on each ring, by their distance from that node.
#[derive(Debug)]
pub(super) struct Rings {
    me: NodeId,
    rings: [BTreeSet<(u64, NodeId)>; RINGS],
}

impl Rings {
    pub(super) fn new(me: NodeId) -> Self {
        Self { me, rings: Default::default() }
    }

    fn place(&self, ring: usize, node: NodeId) -> (u64, NodeId) {
        let position = |node: NodeId| hash(&[ring as u128, node.raw()]);
        (position(node).wrapping_sub(position(self.me)), node)
    }

    /// Puts `node` on the rings, or takes it off.
    pub(super) fn set(&mut self, node: NodeId, is_present: bool) {
        for ring in 0..RINGS {
            let place = self.place(ring, node);
            if is_present {
                self.rings[ring].insert(place);
            } else {
                self.rings[ring].remove(&place);
            }
        }
    }

    pub(super) fn count(&self) -> usize {
        self.rings[0].len()
    }

    /// All peers on the first ring, from this node's watcher to its ward.
    pub(super) fn peers(&self) -> impl DoubleEndedIterator<Item = NodeId> {
        self.rings[0].iter().map(|(_, node)| *node)
    }

    /// The peer that expects this node's beats.
    pub(super) fn watcher(&self) -> Option<NodeId> {
        self.peers().next()
    }

    /// The peer whose beats this node expects.
    pub(super) fn ward(&self) -> Option<NodeId> {
        self.peers().next_back()
    }

    /// Whether the absent `node` would become this node's watcher or ward.
    pub(super) fn is_adjacent(&self, node: NodeId) -> bool {
        let (place, ring) = (self.place(0, node), &self.rings[0]);
        ring.first().is_none_or(|it| place < *it) || ring.last().is_none_or(|it| place > *it)
    }

    /// How far `node` is from this node on the first ring, in either direction.
    pub(super) fn distance(&self, node: NodeId) -> u64 {
        let (ahead, _) = self.place(0, node);
        ahead.min(ahead.wrapping_neg())
    }

    /// The peers to which this node passes news: the next one on each ring.
    pub(super) fn listeners(&self) -> BTreeSet<NodeId> {
        if self.count() <= FEW {
            return self.peers().collect();
        }
        self.rings.iter().filter_map(|ring| Some(ring.first()?.1)).collect()
    }

    /// The peers to which this node keeps connections. Those that have a connection to its ward come first.
    pub(super) fn neighbours(&self) -> Vec<NodeId> {
        let near = self.peers().rev().take(2).chain(self.peers().take(2));
        let mut seen = BTreeSet::new();
        near.chain(self.listeners()).filter(|node| seen.insert(*node)).collect()
    }
}
