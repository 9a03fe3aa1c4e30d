//! The identity of a gossip member: a node, its incarnation and its address. A later incarnation replaces an
//! earlier incarnation of the same node.
//!
//! The transport authenticates the node id by certificate. This module does no authentication.

use std::net::SocketAddr;

use swarm_model::id::{Incarnation, NodeId};

/// One process of one node. If two identities belong to the same node, the identity with the higher `bump` counter
/// is the later process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) node: NodeId,
    /// A random number that the process chooses. The number distinguishes two processes of the same node that do
    /// not know of each other yet.
    pub(crate) incarnation: Incarnation,
    /// A counter that orders the node's identities. It increases when the node returns after being declared down,
    /// and when the node learns of one of its own earlier processes.
    pub(crate) bump: u32,
    /// The address that the node announces.
    pub(crate) addr: SocketAddr,
}

impl Identity {
    /// A placeholder for a node with a known address and an unknown incarnation. Every real identity replaces it.
    pub(crate) fn unknown(node: NodeId, addr: SocketAddr) -> Self {
        Self { node, incarnation: Incarnation::default(), bump: 0, addr }
    }

    /// A copy of this identity whose counter is higher than both its current value and the argument `bump`. `None`
    /// if the counter would overflow.
    pub(crate) fn above(&self, bump: u32) -> Option<Self> {
        Some(Self { bump: self.bump.max(bump).checked_add(1)?, ..*self })
    }

    /// Whether `self` replaces `other` as the identity of the node.
    pub(crate) fn wins(&self, other: &Self) -> bool {
        let rank = |id: &Self| (id.bump, id.incarnation, id.addr);
        rank(self) > rank(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_one_of_two_identities_wins() {
        let addr = SocketAddr::from(([127, 0, 0, 1], 2377));
        let id = |incarnation, bump| Identity {
            node: NodeId::from_raw(1),
            incarnation: Incarnation::from_raw(incarnation),
            bump,
            addr,
        };
        let lives = [Identity::unknown(NodeId::from_raw(1), addr), id(9, 0), id(1, 1), id(5, 1)];
        for (index, life) in lives.iter().enumerate() {
            for (other_index, other) in lives.iter().enumerate() {
                assert_eq!(life.wins(other), index > other_index);
            }
            assert!(life.above(0).expect("the bump does not overflow").wins(life));
        }
        assert_eq!(id(1, u32::MAX).above(0), None);
    }
}
