//! Digests of the log's content, so that two replicas can compare their records and not only the indexes.
//!
//! The digests are kept only in memory, and take eight bytes per record. A record's digest is the sum of the
//! hashes of all records up to and including that record. Replicas purge at different positions, so their sums
//! start at different records. Replicas therefore cannot compare the sums directly. Instead, they compare how much
//! the sum grows between two positions.

use std::collections::VecDeque;

use crate::store::Position;

/// A digest of the log's content up to a position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Digest {
    /// The index after the last record that is covered.
    pub end: u64,
    /// The term of the last covered record; 0 if no record is covered.
    pub term: u64,
    /// The sum of the records' hashes. If two replicas have the same records between two positions, the sum grows
    /// by the same amount between those positions on both replicas. If the records differ, the amounts almost
    /// certainly differ too.
    pub sum: u64,
}

/// The digests for all records in this log.
#[derive(Debug)]
pub(super) struct Digests {
    /// The index of the first record, or of the next one if the log is empty.
    start: u64,
    /// The sum before that record.
    before: u64,
    /// The sum after each record.
    sums: VecDeque<u64>,
    /// The first position of each term, including the term of the newest purged record.
    terms: VecDeque<Position>,
}

impl Digests {
    /// Creates the digests of an empty log. `purged` is the position of the last purged record.
    pub(super) fn new(purged: Option<Position>) -> Self {
        let start = purged.map_or(0, |last| last.index + 1);
        Self { start, before: 0, sums: VecDeque::new(), terms: purged.into_iter().collect() }
    }

    fn end(&self) -> u64 {
        self.start + super::to_u64(self.sums.len())
    }

    /// Adds the next record.
    pub(super) fn push(&mut self, at: Position, payload: &[u8]) {
        assert_eq!(at.index, self.end(), "records are counted in order");
        let last = self.sums.back().copied().unwrap_or(self.before);
        self.sums.push_back(last.wrapping_add(hash(at, payload)));
        if self.terms.back().is_none_or(|newest| newest.term != at.term) {
            self.terms.push_back(at);
        }
    }

    /// Drops the records from `end` on.
    pub(super) fn cut(&mut self, end: u64) {
        let kept = usize::try_from(end.saturating_sub(self.start)).unwrap_or(usize::MAX);
        self.sums.truncate(kept);
        while self.terms.pop_back_if(|newest| newest.index >= end).is_some() {}
    }

    /// Drops the records up to `last`, which may be beyond the end.
    pub(super) fn forget(&mut self, last: Position) {
        if last.index >= self.end() {
            *self = Self::new(Some(last));
            return;
        }
        while self.start <= last.index {
            self.before = self.sums.pop_front().unwrap_or(self.before);
            self.start += 1;
        }
        while self.terms.get(1).is_some_and(|second| second.index <= last.index) {
            self.terms.pop_front();
        }
    }

    /// The digest of everything before `end`, if known here.
    pub(super) fn at(&self, end: u64) -> Option<Digest> {
        let sum = match end.checked_sub(self.start)? {
            0 => self.before,
            count => *self.sums.get(usize::try_from(count - 1).ok()?)?,
        };
        let begun = self.terms.partition_point(|first| first.index < end);
        let term = begun.checked_sub(1).and_then(|at| self.terms.get(at)).map_or(0, |it| it.term);
        Some(Digest { end, term, sum })
    }
}

/// The hash of one record's position and payload. Not collision-resistant against attackers.
fn hash(at: Position, payload: &[u8]) -> u64 {
    let mix = |hash: u64, word: u64| {
        (hash.rotate_left(5) ^ word).wrapping_mul(0x517c_c1b7_2722_0a95) // rustc's FxHash
    };
    let mut hash = mix(mix(super::to_u64(payload.len()), at.index), at.term);
    let (words, rest) = payload.as_chunks();
    for word in words {
        hash = mix(hash, u64::from_le_bytes(*word));
    }
    for byte in rest {
        hash = mix(hash, u64::from(*byte));
    }
    // The finalizer of MurmurHash3. The hashes are summed, so every bit of a hash must depend on all input bits.
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^ (hash >> 33)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(purged: Option<Position>, records: &[(u64, u64, &[u8])]) -> Digests {
        let mut digests = Digests::new(purged);
        for &(index, term, payload) in records {
            digests.push(Position { index, term }, payload);
        }
        digests
    }

    fn between(digests: &Digests, start: u64, end: u64) -> Option<u64> {
        Some(digests.at(end)?.sum.wrapping_sub(digests.at(start)?.sum))
    }

    #[test]
    fn digest_between_two_positions_is_independent_of_purged_records() {
        let all: [(u64, u64, &[u8]); 4] =
            [(0, 1, b"a"), (1, 1, b"longer than eight"), (2, 3, b""), (3, 3, b"d")];
        let whole = of(None, &all);
        let part = of(Some(Position { index: 0, term: 1 }), &all[1..]);
        assert_eq!(between(&whole, 1, 4), between(&part, 1, 4));
        assert_eq!(part.at(0), None);
        assert_eq!(whole.at(5), None);
        let mut purged = of(None, &all);
        purged.forget(Position { index: 1, term: 1 });
        assert_eq!(between(&whole, 2, 4), between(&purged, 2, 4));
        let terms = |digests: &Digests| -> Vec<_> {
            (0..=4).map(|end| digests.at(end).map(|digest| digest.term)).collect()
        };
        assert_eq!(terms(&whole), [Some(0), Some(1), Some(1), Some(3), Some(3)]);
        assert_eq!(terms(&part), [None, Some(1), Some(1), Some(3), Some(3)]);
        assert_eq!(terms(&purged), [None, None, Some(1), Some(3), Some(3)]);
    }

    #[test]
    fn each_difference_of_a_record_changes_the_digest() {
        let digest = |index, term, payload: &[u8]| {
            let before = (index > 0).then(|| Position { index: index - 1, term: 1 });
            of(before, &[(index, term, payload)]).at(index + 1).expect("just pushed").sum
        };
        let one = digest(4, 2, b"payload of a record");
        for other in [
            digest(5, 2, b"payload of a record"),
            digest(4, 3, b"payload of a record"),
            digest(4, 2, b"payload of a recorD"),
            digest(4, 2, b"qayload of a record"),
            digest(4, 2, b"payload of a record\0"),
        ] {
            assert_ne!(one, other);
        }
    }

    #[test]
    fn cut_records_no_longer_count() {
        let mut digests = of(None, &[(0, 1, b"a"), (1, 2, b"b"), (2, 2, b"c")]);
        digests.cut(1);
        digests.push(Position { index: 1, term: 3 }, b"other");
        assert_eq!(digests.at(2), of(None, &[(0, 1, b"a"), (1, 3, b"other")]).at(2));
        digests.forget(Position { index: 9, term: 4 });
        assert_eq!(digests.at(10), Some(Digest { end: 10, term: 4, sum: 0 }));
        assert_eq!(digests.at(11), None);
        digests.cut(10);
        assert_eq!(digests.at(10), Some(Digest { end: 10, term: 4, sum: 0 }));
    }
}
