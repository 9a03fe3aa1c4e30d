//! Decides when a snapshot is due. Since the last snapshot, a configured number of log records (the interval) must
//! have been applied, and the log must have grown by the size of that snapshot.
//!
//! A snapshot holds the whole state. With a fixed number of records between snapshots, a large state would be
//! written again and again, which wears out flash cards and slows busy machines. With the size condition,
//! snapshots write at most as many bytes as the log itself. The size condition is waived after [`INTERVALS_MAX`]
//! intervals.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::Notify;

/// After this many intervals a snapshot is due in any case, to limit the number of records that a restart has to
/// replay.
const INTERVALS_MAX: u64 = 20;

/// Counts the records and bytes applied since the last snapshot. Clones share the counts.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotSchedule {
    count: Arc<Mutex<Count>>,
    due: Arc<Notify>,
}

#[derive(Debug, Clone, Copy)]
struct Count {
    interval: u64,
    records: u64,
    bytes: u64,
    /// Size of the last snapshot. The size is unknown at first, so the first snapshot depends only on the number
    /// of records.
    snapshot_bytes: u64,
}

impl Count {
    fn is_due(&self) -> bool {
        let paid_for = self.bytes >= self.snapshot_bytes;
        let overdue = self.records >= self.interval.saturating_mul(INTERVALS_MAX);
        self.records >= self.interval && (paid_for || overdue)
    }
}

impl SnapshotSchedule {
    /// A snapshot is due after `interval` records at the earliest.
    pub(crate) fn new(interval: u64) -> Self {
        let count = Count { interval, records: 0, bytes: 0, snapshot_bytes: 0 };
        Self { count: Arc::new(Mutex::new(count)), due: Arc::default() }
    }

    fn with<T>(&self, change: impl FnOnce(&mut Count) -> T) -> T {
        change(&mut self.count.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Changes the interval. Records that were already counted still count.
    pub(crate) fn set_interval(&self, interval: u64) {
        self.with(|count| count.interval = interval);
    }

    /// Counts applied records.
    pub(crate) fn applied(&self, records: u64, bytes: u64) {
        let due = self.with(|count| {
            count.records += records;
            count.bytes += bytes;
            count.is_due()
        });
        if due {
            self.due.notify_one();
        }
    }

    /// Notes that a snapshot has begun. Log records that are applied from now on count towards the next
    /// snapshot.
    pub(crate) fn begun(&self) {
        self.with(|count| {
            count.records = 0;
            count.bytes = 0;
        });
    }

    /// Notes the size of the last snapshot in bytes.
    pub(crate) fn took(&self, bytes: u64) {
        self.with(|count| count.snapshot_bytes = bytes);
    }

    /// Waits until a snapshot is due.
    pub(crate) async fn due(&self) {
        loop {
            self.due.notified().await;
            if self.with(|count| count.is_due()) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_costs_at_most_as_much_as_the_log() {
        let schedule = SnapshotSchedule::new(10);
        let due = |schedule: &SnapshotSchedule| schedule.with(|count| count.is_due());
        schedule.applied(9, 900);
        assert!(!due(&schedule), "too few records");
        schedule.applied(1, 100);
        assert!(due(&schedule), "the first snapshot depends only on the number of records");
        schedule.begun();
        schedule.took(5000);
        schedule.applied(40, 4999);
        assert!(!due(&schedule), "the log has not grown by the size of a snapshot yet");
        schedule.applied(1, 1);
        assert!(due(&schedule));
        schedule.begun();
        schedule.took(u64::MAX);
        schedule.applied(10 * INTERVALS_MAX, 1);
        assert!(due(&schedule), "the number of records to replay is limited");
    }
}
