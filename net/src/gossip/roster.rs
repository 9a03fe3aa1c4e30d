//! The newest claim about each peer, with the rings and the checksum that follow from these claims.
//!
//! Claims about one node are totally ordered, so nodes that have heard the same claims agree, in any order.

use std::collections::BTreeMap;

use swarm_model::id::NodeId;

use super::identity::Identity;
use super::members::Liveness;
use super::rings::{Rings, hash};

/// A statement about one process of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) id: Identity,
    /// How often the process has refuted a suspicion. The SWIM paper calls this the incarnation number.
    pub(crate) refutations: u16,
    pub(crate) liveness: Liveness,
}

impl Claim {
    fn replaces(&self, old: &Self) -> bool {
        let is_later = (self.refutations, self.liveness) > (old.refutations, old.liveness);
        self.id.wins(&old.id) || self.id == old.id && is_later
    }

    pub(super) fn is_active(&self) -> bool {
        self.liveness != Liveness::Down
    }

    /// Dead nodes do not count, because a node that started later never learns of them.
    pub(super) fn checksum(&self) -> u64 {
        if !self.is_active() {
            return 0;
        }
        let Identity { node, incarnation, bump, .. } = self.id;
        let doubt = u128::from(self.liveness == Liveness::Suspect);
        hash(&[node.raw(), incarnation.raw(), bump.into(), self.refutations.into(), doubt])
    }
}

/// What one node believes about its peers.
#[derive(Debug)]
pub(super) struct Roster {
    claims: BTreeMap<NodeId, Claim>,
    rings: Rings,
    checksum: u64,
}

impl Roster {
    pub(super) fn new(me: NodeId) -> Self {
        Self { claims: BTreeMap::new(), rings: Rings::new(me), checksum: 0 }
    }

    pub(super) fn get(&self, node: NodeId) -> Option<Claim> {
        self.claims.get(&node).copied()
    }

    pub(super) fn claims(&self) -> impl ExactSizeIterator<Item = Claim> {
        self.claims.values().copied()
    }

    pub(super) fn rings(&self) -> &Rings {
        &self.rings
    }

    pub(super) fn checksum(&self) -> u64 {
        self.checksum
    }

    /// Keeps `claim` if it is news, and returns whether it is.
    pub(super) fn put(&mut self, claim: Claim) -> bool {
        let old = self.get(claim.id.node);
        if old.is_some_and(|old| !claim.replaces(&old)) {
            return false;
        }
        self.claims.insert(claim.id.node, claim);
        self.checksum ^= claim.checksum() ^ old.map_or(0, |old| old.checksum());
        self.rings.set(claim.id.node, claim.is_active());
        true
    }

    pub(super) fn remove(&mut self, node: NodeId) {
        if let Some(old) = self.claims.remove(&node) {
            self.checksum ^= old.checksum();
            self.rings.set(node, false);
        }
    }
}
