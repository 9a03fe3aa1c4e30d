//! The clock of this process.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

#[cfg(test)]
thread_local! {
    /// The time of the simulation that runs on this thread, if any.
    pub(crate) static SIMULATED: std::cell::Cell<Option<Instant>> = const { std::cell::Cell::new(None) };
}

/// The present moment.
#[expect(clippy::disallowed_methods, reason = "this is the only clock of a data plane")]
pub(crate) fn now() -> Instant {
    #[cfg(test)]
    if let Some(now) = SIMULATED.get() {
        return now;
    }
    Instant::now()
}

/// A number that rises with each call, in all processes, until the machine restarts.
pub(crate) fn sequence() -> u64 {
    let time = Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default();
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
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

/// Waits before the next search of the conntrack table, attempt to take the lock, or check for containers.
#[expect(clippy::disallowed_methods, reason = "the calling thread has nothing else to do")]
pub(crate) fn pause(time: Duration) {
    std::thread::sleep(time);
}
