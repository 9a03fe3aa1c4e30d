//! Remembers when blobs and layers were last needed. The times are only kept in memory, to spare the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use swarm_model::units::Timestamp;

use crate::Digest;

/// For each blob and layer, the time of the last collection that found it needed.
#[derive(Debug, Default)]
pub(crate) struct LastNeeded {
    times: Mutex<BTreeMap<Digest, SystemTime>>,
    /// When this memory began.
    start: Option<SystemTime>,
}

impl LastNeeded {
    /// An empty memory that begins at `start`.
    pub(crate) fn since(start: Option<Timestamp>) -> Self {
        let start = start.map(|it| SystemTime::UNIX_EPOCH + Duration::from_millis(it.as_millis()));
        Self { times: Mutex::default(), start }
    }

    /// Whether this memory began between `since` and `now`, so that any part may have been needed in that time.
    pub(crate) fn has_gap(&self, now: SystemTime, since: SystemTime) -> bool {
        self.start.is_some_and(|start| (since..=now).contains(&start))
    }

    /// Records that `parts` are needed at `now`. Returns all parts that were needed at `since` or later, and
    /// forgets the others.
    pub(crate) fn update(
        &self,
        parts: &BTreeSet<Digest>,
        now: SystemTime,
        since: SystemTime,
    ) -> Vec<Digest> {
        let mut times = self.times.lock().unwrap_or_else(PoisonError::into_inner);
        times.extend(parts.iter().map(|part| (*part, now)));
        times.retain(|_part, time| *time >= since);
        times.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_part_is_remembered_from_its_last_use() {
        let at = |seconds: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let (last, part) = (LastNeeded::default(), Digest::of(b"part"));
        let (needed, none) = (BTreeSet::from([part]), BTreeSet::new());
        assert_eq!(last.update(&needed, at(10), at(0)), [part]);
        assert_eq!(last.update(&needed, at(30), at(20)), [part]);
        assert_eq!(last.update(&none, at(40), at(30)), [part]);
        assert!(last.update(&none, at(41), at(31)).is_empty());
    }
}
