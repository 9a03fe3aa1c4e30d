//! The clock of this process.

use std::time::{Duration, Instant};

/// The present moment.
#[expect(
    clippy::disallowed_methods,
    reason = "a data plane forwards real packets and is not simulated"
)]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Waits after `accept` has failed. If the process has run out of file descriptors, an immediate retry would fail
/// too.
#[expect(clippy::disallowed_methods, reason = "the calling thread does nothing but accept")]
pub(crate) fn pause_after_failed_accept() {
    std::thread::sleep(Duration::from_millis(50));
}

/// Waits for a data plane that does not listen yet.
#[expect(clippy::disallowed_methods, reason = "the calling process only sets up a task")]
pub(crate) fn pause_before_connect() {
    std::thread::sleep(Duration::from_millis(20));
}

/// Waits before the next search of the conntrack table.
#[expect(clippy::disallowed_methods, reason = "the calling thread does nothing but search")]
pub(crate) fn pause_before_sweep(time: Duration) {
    std::thread::sleep(time);
}
