//! Waits for states. The deadlines are generous, because an emulated guest on a busy machine is very slow.

#![expect(clippy::disallowed_methods, reason = "real guests run in real time")]

use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::command::Result;

/// Time for a command in a guest, or for a state of a cluster.
pub(crate) const PATIENCE: Duration = Duration::from_secs(240);
/// Time for a boot or a shutdown.
pub(crate) const BOOT_PATIENCE: Duration = Duration::from_secs(600);
/// Each look at a guest takes time from the work that it waits for.
const PAUSE: Duration = Duration::from_secs(2);

pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Repeats `look` until it succeeds. After the deadline, returns its last error.
pub(crate) fn until<T>(look: impl FnMut() -> Result<T>) -> Result<T> {
    within(PATIENCE, look)
}

pub(crate) fn within<T>(patience: Duration, mut look: impl FnMut() -> Result<T>) -> Result<T> {
    let began = now();
    loop {
        match look() {
            Err(_) if began.elapsed() < patience => sleep(PAUSE),
            Err(error) => return Err(format!("after {patience:?}: {error}").into()),
            found => return found,
        }
    }
}
