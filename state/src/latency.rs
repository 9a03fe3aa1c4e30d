//! Histograms of how long this process waits for its disk and for consensus. Only metrics read them.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Upper bounds of the buckets in microseconds. One more bucket holds the rest.
pub const BOUNDS_US: [u64; 9] =
    [500, 2_000, 5_000, 10_000, 25_000, 100_000, 250_000, 1_000_000, 5_000_000];

/// Syncs of the store's files.
pub static SYNCS: Latency = Latency::empty();
/// Commands from their proposal until they are applied, on the leader.
pub static COMMITS: Latency = Latency::empty();

/// A histogram of durations.
#[derive(Debug)]
pub struct Latency {
    buckets: [AtomicU64; BOUNDS_US.len() + 1],
    sum_us: AtomicU64,
}

impl Latency {
    const fn empty() -> Self {
        Self {
            buckets: [const { AtomicU64::new(0) }; BOUNDS_US.len() + 1],
            sum_us: AtomicU64::new(0),
        }
    }

    /// Counts one duration.
    pub fn observe(&self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.buckets[BOUNDS_US.partition_point(|bound| *bound < micros)].fetch_add(1, Relaxed);
        self.sum_us.fetch_add(micros, Relaxed);
    }

    /// The count of each bucket, and the sum of all durations in microseconds.
    pub fn read(&self) -> (Vec<u64>, u64) {
        (self.buckets.iter().map(|it| it.load(Relaxed)).collect(), self.sum_us.load(Relaxed))
    }
}
