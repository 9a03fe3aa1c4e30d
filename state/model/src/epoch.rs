//! Epochs: each recovery of a cluster begins a new epoch. Nodes of different epochs never communicate.
//! This module has only the types and their order. The crate `node` performs the recovery, moves nodes into the
//! new epoch, and shuts out the nodes that the recovery has excluded.
//!
//! An epoch's *founder* is the node on which the recovery ran. An epoch's *mark* is a value that distinguishes
//! epochs with the same number.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::fnv;
use crate::id::NodeId;
use crate::new_node::NewNode;

/// Marks have 53 bits, so that they fit exactly in a JSON number.
const MARK_MASK: u64 = (1 << 53) - 1;
/// The lower bits of a mark identify the founder of the epoch; the remaining bits are random.
const FOUNDER_BITS: u32 = 32;

/// The period of a cluster between two recoveries. The first epoch begins with `swarm init`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Epoch {
    /// Number of the epoch, from 1.
    pub number: u64,
    /// A random value that the recovery chooses. If two survivors recover the same epoch separately, their
    /// different marks distinguish the two clusters.
    pub mark: u64,
}

impl Default for Epoch {
    fn default() -> Self {
        Self::FIRST
    }
}

/// The relation of another epoch to this epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encounter {
    /// The same epoch.
    Same,
    /// The other epoch is later, so this epoch is over.
    Newer,
    /// This epoch is later, so the other epoch is over.
    Older,
    /// Two survivors recovered the cluster separately: neither epoch may replace the other automatically.
    Rival,
}

impl Epoch {
    /// The epoch of a cluster that was never recovered.
    pub const FIRST: Self = Self { number: 1, mark: 0 };

    /// The epoch after this one; `draw` supplies random bits.
    #[must_use]
    pub fn next(self, draw: u64) -> Self {
        Self { number: self.number.saturating_add(1), mark: draw & MARK_MASK }
    }

    /// The epoch after this one, founded by `founder`; `draw` supplies random bits.
    ///
    /// The mark contains a hash of the founder's id, so the founder can be recognized: see
    /// [`Epoch::is_founded_by`].
    #[must_use]
    pub fn founded(self, founder: NodeId, draw: u64) -> Self {
        let random = self.next(draw << FOUNDER_BITS);
        Self { mark: random.mark | random.tag_of(founder), ..random }
    }

    /// Whether `node` founded this epoch.
    ///
    /// Epochs of version 0.1.0 have random marks, so for these epochs the result is false for every node. The
    /// chance of a false positive is one in 4 billion. The result does not authenticate the node, because anybody
    /// can compute the hash.
    pub fn is_founded_by(self, node: NodeId) -> bool {
        let founder = (1 << FOUNDER_BITS) - 1;
        self.mark & founder == self.tag_of(node)
    }

    /// The lower bits of the mark if `node` is the founder: the upper half of an FNV-1a hash.
    fn tag_of(self, node: NodeId) -> u64 {
        let random = self.mark >> FOUNDER_BITS;
        let words = [self.number.to_le_bytes(), random.to_le_bytes()];
        let id = node.raw().to_le_bytes();
        let bytes = words.as_flattened().iter().chain(&id);
        fnv::hash64(bytes.copied()) >> FOUNDER_BITS
    }

    /// The relation of `other` to this epoch.
    pub fn meet(self, other: Self) -> Encounter {
        match other.number.cmp(&self.number) {
            std::cmp::Ordering::Greater => Encounter::Newer,
            std::cmp::Ordering::Less => Encounter::Older,
            std::cmp::Ordering::Equal if other.mark == self.mark => Encounter::Same,
            std::cmp::Ordering::Equal => Encounter::Rival,
        }
    }

    /// The epoch's compact form: 16 bytes.
    pub fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.number) | (u128::from(self.mark) << 64)).to_le_bytes()
    }

    /// Decodes the output of [`Epoch::to_bytes`].
    pub fn from_bytes(bytes: [u8; 16]) -> Self {
        let both = u128::from_le_bytes(bytes);
        let half = |bits: u128| u64::try_from(bits & u128::from(u64::MAX)).unwrap_or_default();
        Self { number: half(both), mark: half(both >> 64) }
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.number)
    }
}

/// A recovery of a cluster that has lost its majority.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovery {
    /// The new epoch.
    pub epoch: Epoch,
    /// The initial and only voter; it must be a manager.
    pub founder: NodeId,
    /// The founder as a new member, if a backup was restored on a new node.
    pub joins: Option<NewNode>,
    /// Members that are removed permanently.
    pub lost: BTreeSet<NodeId>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_recovery_wins_and_two_of_one_epoch_are_rivals() {
        let (second, rival) = (Epoch::FIRST.next(7), Epoch::FIRST.next(8));
        assert_eq!(Epoch::FIRST.meet(second), Encounter::Newer);
        assert_eq!(second.meet(Epoch::FIRST), Encounter::Older);
        assert_eq!(second.meet(second), Encounter::Same);
        assert_eq!(second.meet(rival), Encounter::Rival);
        assert_eq!(second.meet(rival.next(1)), Encounter::Newer);
    }

    #[test]
    fn a_mark_identifies_the_founder_and_differs_between_recoveries() {
        let [one, other] = [5, 6].map(NodeId::from_raw);
        let second = Epoch::FIRST.founded(one, 7);
        assert_eq!(
            (second.number, second.mark),
            (2, 7 << 32 | 0x9394_428b),
            "the mark must not change: nodes of other versions compare it"
        );
        for draw in 0..1000 {
            let epoch = second.founded(one, draw);
            assert!(epoch.is_founded_by(one) && !epoch.is_founded_by(other), "{epoch:?}");
            assert!(epoch.mark < 1 << 53);
            assert_eq!(second.founded(one, draw + 1).meet(epoch), Encounter::Rival);
            assert_eq!(second.founded(other, draw).meet(epoch), Encounter::Rival);
        }
        assert!(!Epoch::FIRST.is_founded_by(one) && !Epoch::FIRST.next(7).is_founded_by(one));
    }

    #[test]
    fn golden_bytes_of_an_epoch() {
        let epoch = Epoch { number: 2, mark: 0x0102 };
        let golden = [2, 0, 0, 0, 0, 0, 0, 0, 2, 1, 0, 0, 0, 0, 0, 0];
        assert_eq!(epoch.to_bytes(), golden);
        assert_eq!(Epoch::from_bytes(golden), epoch);
        assert!(Epoch::FIRST.next(u64::MAX).mark < 1 << 53);
    }
}
