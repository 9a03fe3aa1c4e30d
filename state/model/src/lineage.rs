//! Uses random marks in the replicated state to tell the histories of clones apart.
//!
//! A clone is a copy of a cluster that runs separately, for example from copied disks. Every leader adds a mark,
//! and each clone elects its own leaders. The states of two clones therefore have different marks, even if the log
//! records that differ were deleted long ago.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::meta::Revision;

/// The number of marks that are kept.
const KEPT: usize = 128;

/// The newest marks of a state, in order. Each mark consists of a revision and random bits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage(Arc<Vec<(Revision, u64)>>);

/// Two revisions between which two histories diverge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fork {
    /// The last revision at which both histories have the same mark. If they have no such mark, this is the first
    /// revision that can be compared.
    pub same: Revision,
    /// The first revision at which only one history has a mark, or at which the marks differ.
    pub differ: Revision,
}

impl Lineage {
    /// Whether no leader has added a mark yet.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a mark, and drops the oldest one if there are too many.
    pub fn push(&mut self, at: Revision, mark: u64) {
        let marks = Arc::make_mut(&mut self.0);
        if marks.len() >= KEPT {
            marks.drain(..=marks.len() - KEPT);
        }
        marks.push((at, mark));
    }

    /// Compares the marks of two states up to `end`, the revision of the older state. `None` if nothing shows that
    /// the states belong to different histories.
    pub fn fork(&self, other: &Self, end: Revision) -> Option<Fork> {
        let begin = self.complete_from().max(other.complete_from());
        let known = |lineage: &Self| -> Vec<(Revision, u64)> {
            let marks = lineage.0.iter().copied();
            marks.filter(|(at, _)| (begin..=end).contains(at)).collect()
        };
        let (mine, theirs) = (known(self), known(other));
        let alike = mine.iter().zip(&theirs).take_while(|(mine, theirs)| mine == theirs).count();
        let next = [mine.get(alike), theirs.get(alike)].into_iter().flatten();
        let differ = next.map(|(at, _)| *at).min()?;
        let same =
            alike.checked_sub(1).and_then(|last| mine.get(last)).map_or(begin, |(at, _)| *at);
        Some(Fork { same, differ })
    }

    /// The revision from which the list of marks is complete: no mark at or after this revision has been dropped.
    fn complete_from(&self) -> Revision {
        let first = self.0.first().filter(|_| self.0.len() >= KEPT);
        first.map_or(Revision(0), |(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lineage(marks: &[(u64, u64)]) -> Lineage {
        let mut lineage = Lineage::default();
        marks.iter().for_each(|(at, mark)| lineage.push(Revision(*at), *mark));
        lineage
    }

    #[test]
    fn clones_are_distinguished_by_the_marks_of_their_leaders() {
        let check = |one: &[(u64, u64)], other: &[(u64, u64)], end, expect: Option<(u64, u64)>| {
            let (one, other) = (lineage(one), lineage(other));
            let fork = |fork: Fork| (fork.same.0, fork.differ.0);
            assert_eq!(one.fork(&other, Revision(end)).map(fork), expect);
            assert_eq!(other.fork(&one, Revision(end)).map(fork), expect);
        };
        check(&[], &[], 90, None);
        check(&[(2, 7)], &[(2, 7)], 90, None);
        // The older replica ends at revision 90: it cannot have the newer marks.
        check(&[(2, 7)], &[(2, 7), (95, 8)], 90, None);
        check(&[(2, 7)], &[(2, 7), (90, 8)], 90, Some((2, 90)));
        check(&[(2, 7), (50, 1)], &[(2, 7), (50, 2), (60, 3)], 90, Some((2, 50)));
        check(&[(2, 7), (50, 1)], &[(2, 7), (48, 1)], 90, Some((2, 48)));
        check(&[(2, 7)], &[], 90, Some((0, 2)));
    }

    #[test]
    fn dropped_marks_are_not_compared() {
        let many: Vec<_> = (1..=200).map(|at| (at, at)).collect();
        let all = lineage(&many);
        assert_eq!(all.0.len(), KEPT);
        assert_eq!(all.fork(&lineage(&many[..150]), Revision(150)), None);
        assert_eq!(all.fork(&lineage(&[(1, 9)]), Revision(50)), None);
        let fork = all.fork(&lineage(&[(1, 1)]), Revision(150));
        assert_eq!(fork, Some(Fork { same: Revision(73), differ: Revision(73) }));
    }
}
