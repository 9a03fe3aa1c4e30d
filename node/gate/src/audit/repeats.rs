//! Counts repeated entries, so that a flood takes a few lines.

use std::collections::BTreeMap;

use swarm_model::units::Timestamp;

use super::entry::AuditEntry;

/// With this many different entries in a period, further ones are told apart only by caller and address. With
/// twice as many, they are told apart only by their result.
const DIFFERENT_MAX: usize = 100;

/// The entries of one period without their times, each with the number of its repeats and the time of the last.
#[derive(Debug, Default)]
pub(super) struct Repeats(BTreeMap<AuditEntry, (u64, Timestamp)>);

impl Repeats {
    /// Whether `entry` needs its own line. Otherwise it is counted.
    pub(super) fn is_new(&mut self, entry: &AuditEntry) -> bool {
        let mut key = AuditEntry { time: Timestamp::default(), ..entry.clone() };
        if self.0.len() >= DIFFERENT_MAX && !self.0.contains_key(&key) {
            let AuditEntry { caller, address, result, .. } = key;
            key = AuditEntry {
                caller,
                address,
                result,
                verb: "various".into(),
                ..Default::default()
            };
        }
        if self.0.len() >= 2 * DIFFERENT_MAX && !self.0.contains_key(&key) {
            (key.caller, key.address) = Default::default();
        }
        self.0.entry(key).and_modify(|it| *it = (it.0 + 1, entry.time)).or_default().0 == 0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Ends the period. Returns a line for each entry that was repeated.
    pub(super) fn take(&mut self) -> impl Iterator<Item = AuditEntry> + use<> {
        let all = std::mem::take(&mut self.0).into_iter();
        all.map(|(entry, (count, time))| AuditEntry { count, time, ..entry })
            .filter(|it| it.count > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_takes_few_lines_which_count_every_request() {
        for (addresses, most) in [(1, 2), (10_000, 2 * DIFFERENT_MAX + 2)] {
            let mut repeats = Repeats::default();
            let entry = |it: u32| AuditEntry {
                address: (it % addresses).to_string(),
                count: 1,
                ..Default::default()
            };
            let mut lines: Vec<_> =
                (0..10_000).map(entry).filter(|it| repeats.is_new(it)).collect();
            lines.extend(repeats.take());
            assert_eq!((lines.len(), lines.iter().map(|it| it.count).sum()), (most, 10_000_u64));
        }
    }
}
