//! Outlines (summaries) of logs. Two replicas compare their outlines to find out whether their records belong to
//! different histories, even if the terms and indexes are equal.
//!
//! Two clones of a cluster commit records independently. Raft treats records of the same term and index as equal.
//! If a disk from one clone ends up in the other clone, only the content of the records reveals the mix-up. This
//! module only detects the mix-up; the node decides how to react.

mod exchange;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_model::lineage::Lineage;
use swarm_model::meta::Revision;
use swarm_model::view::View;
use swarm_state::store::Digest;

#[cfg(any(test, feature = "testing"))]
pub(crate) use exchange::Ask;
pub use exchange::OutlineAnswer;
pub(crate) use exchange::Records;

/// Default number of log positions in an outline.
const PLACES: u64 = 32;

/// A summary of a replica's log.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Outline {
    /// Records below this index are committed, as far as this replica knows.
    pub agreed: u64,
    /// The replica's term.
    pub term: u64,
    /// Whether the replica was elected leader in `term`. If so, it has every record that was committed before its
    /// election.
    elected: bool,
    /// The sampled log positions. For each sampled index: the term of the preceding record, and the digest of the
    /// log up to that index.
    places: BTreeMap<u64, (u64, u64)>,
    /// The lineage marks in the replica's state; `None` if there are none.
    #[serde(default)]
    marks: Option<Marks>,
}

/// The lineage marks in a state: each leader adds a random mark to the replicated state. Clones elect their own
/// leaders, so the marks distinguish histories even when the logs have no position in common.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Marks {
    revision: Revision,
    lineage: Lineage,
}

impl Marks {
    fn of(view: &View) -> Option<Self> {
        let (revision, lineage) = (view.revision, view.lineage.clone());
        (!lineage.is_empty()).then_some(Self { revision, lineage })
    }

    fn divergence(&self, other: &Self) -> Option<Divergence> {
        let fork = self.lineage.fork(&other.lineage, self.revision.min(other.revision))?;
        let after = |revision: Revision| revision.0.saturating_add(1);
        Some(Divergence { same: after(fork.same), differ: after(fork.differ) })
    }
}

/// The result of comparing two outlines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relation {
    /// The two logs have no position in common, so they cannot be compared.
    Unknown,
    /// The logs are equal up to this index. After this index, one log ends or has uncommitted records.
    Same(u64),
    /// The logs belong to different histories: Raft never produces two such logs.
    Diverged(Divergence),
}

/// The position at which two histories diverge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Divergence {
    /// Records below this index are the same in both logs, as far as is known. Purged records can no longer be
    /// compared.
    pub same: u64,
    /// The first record that differs is between `same` and this index.
    pub differ: u64,
}

impl Outline {
    fn new(agreed: u64, digests: Vec<Digest>) -> Self {
        let places = digests.into_iter().map(|it| (it.end, (it.term, it.sum)));
        Self { agreed, term: 0, elected: false, places: places.collect(), marks: None }
    }

    /// For tests: the outline of a whole log whose records are all committed. Each record is given as its term and
    /// one byte of content.
    #[doc(hidden)]
    pub fn of_records(records: impl IntoIterator<Item = (u64, u8)>) -> Self {
        let mut digests = vec![Digest { end: 0, term: 0, sum: 0 }];
        for (end, (term, content)) in (1..).zip(records) {
            let sum = digests.last().map_or(0, |last| last.sum);
            digests.push(Digest { end, term, sum: sum + end * 1000 + u64::from(content) });
        }
        let (agreed, term) = digests.last().map_or((0, 0), |last| (last.end, last.term));
        Self { term, ..Self::new(agreed, digests) }
    }

    /// The positions in this outline.
    pub fn ends(&self) -> Vec<u64> {
        self.places.keys().copied().collect()
    }

    /// Three positions of this outline: the first, the last, and `agreed`. The outlines of other logs are unlikely
    /// to include these positions unless asked for them.
    pub fn bounds(&self) -> Vec<u64> {
        let (first, last) = (self.places.keys().next(), self.places.keys().next_back());
        first.into_iter().chain(last).copied().chain([self.agreed]).collect()
    }

    /// Whether this replica's history rules out that the record just before index `end` has the term `term`.
    ///
    /// The records before `agreed` were committed in this replica's term or earlier. Every leader of a later term
    /// had these records and replaced none of them, so no record before `agreed` can have a later term.
    fn excludes(&self, end: u64, term: u64) -> bool {
        end <= self.agreed && term > self.term
    }

    /// Whether the logs have records of different terms at one position. If so, either Raft will replace one of
    /// the records, or the logs belong to different histories.
    pub fn conflicts(&self, other: &Self) -> bool {
        let differs = |(end, (term, _)): (&u64, &(u64, u64))| {
            other.places.get(end).is_some_and(|(theirs, _)| theirs != term)
        };
        self.places.iter().any(differs)
    }

    /// Finds a position where this replica has a committed record and the other log has a record of a different
    /// term.
    ///
    /// Every committed record is on a majority of the voters. If a majority has a different record at that
    /// position, this log belongs to another history.
    pub fn overruled_by(&self, other: &Self) -> Option<Divergence> {
        let committed = self.places.range(..=self.agreed);
        let common =
            committed.filter_map(|(end, mine)| Some((*end, mine.0, other.places.get(end)?.0)));
        let mut same = 0;
        for (end, mine, theirs) in common {
            if mine != theirs {
                return Some(Divergence { same, differ: end });
            }
            same = end;
        }
        None
    }

    /// Compares two logs at the positions that both outlines have. Also compares the lineage marks of the two
    /// states.
    pub fn relate(&self, other: &Self) -> Relation {
        let common = self.places.iter().filter_map(|(end, mine)| {
            let theirs = other.places.get(end)?;
            Some((*end, *mine, *theirs))
        });
        let mut agreed = self.agreed.min(other.agreed);
        for (leader, follower) in [(self, other), (other, self)] {
            if leader.elected && leader.term >= follower.term {
                agreed = agreed.max(follower.agreed);
            }
        }
        let mut same: Option<(u64, u64, u64)> = None;
        for (end, mine, theirs) in common {
            let first = (end.saturating_sub(1), mine.1, theirs.1);
            let (from, my_base, their_base) = same.unwrap_or(first);
            let alike = mine.1.wrapping_sub(my_base) == theirs.1.wrapping_sub(their_base);
            // Within one history, a term and an index identify a record and the whole log before that record.
            // Equal terms with different content therefore prove a divergence. Different terms are an ordinary
            // conflict that Raft resolves, unless both records are committed.
            let excluded = self.excludes(end, theirs.0) || other.excludes(end, mine.0);
            if mine.0 == theirs.0 && alike {
                same = Some((end, mine.1, theirs.1));
            } else if mine.0 == theirs.0 || end <= agreed || excluded {
                return Relation::Diverged(Divergence { same: from, differ: end });
            } else {
                break;
            }
        }
        // This check also works for positions that one of the logs has purged.
        let excluded = [(self, other), (other, self)].into_iter().find_map(|(one, two)| {
            two.places.iter().find(|(end, (term, _))| one.excludes(**end, *term))
        });
        if let Some((end, _)) = excluded {
            return Relation::Diverged(Divergence { same: end.saturating_sub(1), differ: *end });
        }
        if let Some(divergence) =
            self.marks.as_ref().zip(other.marks.as_ref()).and_then(|(one, two)| one.divergence(two))
        {
            return Relation::Diverged(divergence);
        }
        same.map_or(Relation::Unknown, |(end, _, _)| Relation::Same(end))
    }
}

impl Divergence {
    /// Whether the first record that differs is known.
    pub fn is_exact(self) -> bool {
        self.differ <= self.same + 1
    }

    /// The positions to ask for next, to find the first record that differs.
    pub fn between(self) -> Vec<u64> {
        spread(self.same, self.differ)
    }
}

/// Evenly spaced indexes from `first` to `last`, both included.
fn spread(first: u64, last: u64) -> Vec<u64> {
    let step = (last.saturating_sub(first) / PLACES).max(1);
    let mut all: Vec<u64> = (first..last).step_by(usize::try_from(step).unwrap_or(1)).collect();
    all.push(last);
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The outline of a log whose records are written as a term and a letter for their content: `1a 1b 2c`.
    /// Everything before `from` was purged.
    fn outline(log: &str, from: u64, agreed: u64) -> Outline {
        let records = log.split_whitespace().map(|record| {
            let [term, content] = record.as_bytes() else { panic!("{record} is not a record") };
            (u64::from(term - b'0'), *content)
        });
        let mut outline = Outline { agreed, ..Outline::of_records(records) };
        // The digests are summed from the first record that is still in the log.
        let (_, base) = outline.places[&from];
        outline.places.retain(|end, _| *end >= from);
        outline.places.values_mut().for_each(|(_, sum)| *sum -= base);
        outline
    }

    fn diverged(same: u64, differ: u64) -> Relation {
        Relation::Diverged(Divergence { same, differ })
    }

    #[test]
    fn logs_are_compared_by_content_and_not_by_numbers() {
        let check = |one: (&str, u64, u64), other: (&str, u64, u64), expect| {
            let (a, b) = (outline(one.0, one.1, one.2), outline(other.0, other.1, other.2));
            assert_eq!(a.relate(&b), expect, "{one:?} {other:?}");
            assert_eq!(b.relate(&a), expect, "{other:?} {one:?}");
        };
        let log = "1a 1b 2c 2d";
        check((log, 0, 4), (log, 0, 2), Relation::Same(4));
        // A replica that holds only a prefix.
        check((log, 0, 4), ("1a 1b", 0, 2), Relation::Same(2));
        check((log, 0, 4), ("", 0, 0), Relation::Same(0));
        // The same terms and indexes with different content, committed or not.
        check((log, 0, 4), ("1a 1b 2x 2d", 0, 4), diverged(2, 3));
        check((log, 0, 0), ("1a 1b 2x 2d", 0, 0), diverged(2, 3));
        // Different terms: one log will lose its tail, unless both tails are committed.
        check((log, 0, 4), ("1a 1b 1x 1y", 0, 2), Relation::Same(2));
        assert!(outline(log, 0, 4).conflicts(&outline("1a 1b 1x 1y", 0, 2)));
        assert!(!outline(log, 0, 4).conflicts(&outline("1a 1b 2c", 0, 2)));
        let overruled = |agreed| outline(log, 0, agreed).overruled_by(&outline("1a 1b 1x", 0, 2));
        assert_eq!((overruled(2), overruled(3)), (None, Some(Divergence { same: 2, differ: 3 })));
        check((log, 0, 4), ("1a 1b 1x 1y", 0, 3), diverged(2, 3));
        // Both logs have committed their tails, and the terms of the tails differ.
        check(("1a 1b 1c 2d", 0, 4), ("1a 1b 3x 3y", 0, 4), diverged(2, 3));
    }

    #[test]
    fn leader_has_all_records_that_were_committed_before_its_term() {
        let (agreed, other) = (outline("1a 1b 1c", 0, 3), outline("1a 1b 2x", 0, 2));
        let check = |my_term, term, elected, expect| {
            let mine = Outline { term: my_term, ..agreed.clone() };
            let other = Outline { term, elected, ..other.clone() };
            assert_eq!(mine.relate(&other), expect, "{my_term} {term} {elected}");
            assert_eq!(other.relate(&mine), expect, "{my_term} {term} {elected}");
        };
        check(3, 3, true, diverged(2, 3));
        // No divergence: the leader of term 3 may have committed 1c, and will then remove 2x.
        check(3, 3, false, Relation::Same(2));
        check(3, 2, true, Relation::Same(2));
        // A divergence: 1c was committed before term 2, so a leader of term 2 would have kept it.
        check(1, 2, false, diverged(2, 3));
    }

    #[test]
    fn purged_logs_are_compared_where_they_overlap() {
        let check = |one: (&str, u64), other: (&str, u64), expect| {
            let all = |log: &str| u64::try_from(log.split_whitespace().count()).expect("few");
            let (a, b) =
                (outline(one.0, one.1, all(one.0)), outline(other.0, other.1, all(other.0)));
            assert_eq!(a.relate(&b), expect, "{one:?} {other:?}");
            assert_eq!(b.relate(&a), expect, "{other:?} {one:?}");
        };
        check(("1a 1b 1c 1d", 2), ("1a 1b 1c 1d 1e", 0), Relation::Same(4));
        check(("1a 1x 1c 1x", 2), ("1a 1b 1c 1d 1e", 0), diverged(3, 4));
        check(("1a 1b 2c 2d", 3), ("1a 1b 1c 1d 1e", 1), diverged(2, 3));
        check(("1a 1b", 0), ("1a 1b 1c 1d 1e", 4), Relation::Unknown);
        // If a replica in term 1 has committed a position, no log of the same history has a record of term 2 at
        // that position.
        check(("1a 2b", 0), ("1a 1b 1c 1d 1e", 4), diverged(1, 2));
    }

    #[test]
    fn marks_distinguish_histories_whose_logs_do_not_overlap() {
        let with = |log: &str, from, marks: &[(u64, u64)]| {
            let end = u64::try_from(log.split_whitespace().count()).expect("few");
            let mut view = View { revision: Revision(end - 1), ..View::default() };
            marks.iter().for_each(|(at, mark)| view.lineage.push(Revision(*at), *mark));
            Outline { marks: Marks::of(&view), ..outline(log, from, end) }
        };
        let ahead = with("1a 1b 1c 1d 1e", 4, &[(0, 7)]);
        assert_eq!(with("1a 1b", 0, &[(0, 7)]).relate(&ahead), Relation::Unknown);
        assert_eq!(with("1a 1x", 0, &[(0, 7), (1, 8)]).relate(&ahead), diverged(1, 2));
        assert_eq!(ahead.relate(&with("1a 1x", 0, &[(0, 7), (1, 8)])), diverged(1, 2));
        // A replica written by an older release has no marks.
        assert_eq!(with("1a 1x", 0, &[]).relate(&ahead), Relation::Unknown);
    }

    #[test]
    fn first_record_that_differs_is_narrowed_down() {
        let divergence = Divergence { same: 10, differ: 10_010 };
        let places = divergence.between();
        assert!(places.len() < 40 && places[0] == 10 && places.last() == Some(&10_010));
        assert!(!divergence.is_exact() && Divergence { same: 4, differ: 5 }.is_exact());
        assert_eq!(Divergence { same: 4, differ: 7 }.between(), [4, 5, 6, 7]);
    }
}
