//! The CPU use of a simulated program: a rate that can change, and the sum so far.

use std::time::Duration;

use tokio::time::Instant;

/// The CPU use of each task of one program.
#[derive(Debug, Clone, Copy)]
pub(super) struct CpuUse {
    /// The rate in thousandths of a CPU.
    milli: u32,
    /// When the current rate was set.
    since: Instant,
    /// CPU time used before `since`.
    before: Duration,
}

impl CpuUse {
    /// A rate of `milli` thousandths of a CPU from now on.
    pub(super) fn new(milli: u32) -> Self {
        Self { milli, since: Instant::now(), before: Duration::ZERO }
    }

    /// Changes the rate from now on, and keeps the time used so far.
    pub(super) fn then(self, milli: u32) -> Self {
        Self { before: self.used(), ..Self::new(milli) }
    }

    /// The CPU time that a task has used, assuming that it has been running since the first rate was set.
    pub(super) fn used(&self) -> Duration {
        self.before + self.since.elapsed() * self.milli / 1000
    }
}
