//! Cancellation, the rate limit, and the counters of bytes.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use time::OffsetDateTime;

use crate::error::Error;
use crate::known_keys::KnownKeys;

/// Steers the operations on a repository from other threads. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct Control(Arc<(Mutex<State>, Condvar)>);

#[derive(Debug, Default)]
struct State {
    rate: u64,
    is_cancelled: bool,
    is_impatient: bool,
    sent: u64,
    received: u64,
    /// When the rate allows the next call.
    due: Option<Instant>,
    keys: KnownKeys,
}

/// Cancels when it is dropped.
#[derive(Debug)]
#[must_use]
pub struct CancelGuard(Control);

impl CancelGuard {
    /// Drops the guard without cancelling.
    pub fn disarm(mut self) {
        self.0 = Control::default();
    }
}

impl Drop for CancelGuard {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The real time, which S3 and restic compare with their own.
pub(crate) fn now() -> OffsetDateTime {
    OffsetDateTime::now_utc()
}

impl Control {
    /// Limits reads and writes to `rate` bytes a second on average; 0 means no limit.
    pub fn new(rate: u64) -> Self {
        Self(Arc::new((Mutex::new(State { rate, ..State::default() }), Condvar::new())))
    }

    /// Shares the derived keys with other operations.
    pub fn with_keys(self, keys: KnownKeys) -> Self {
        locked(&self.0.0).keys = keys;
        self
    }

    pub(crate) fn keys(&self) -> KnownKeys {
        locked(&self.0.0).keys.clone()
    }

    /// Skips the pauses in which a target can recover, for tests whose faults do not depend on time.
    pub fn impatient() -> Self {
        let control = Self::default();
        control.state().is_impatient = true;
        control
    }

    fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.0.0)
    }

    /// Ends the present and all later operations with [`Error::Cancelled`].
    pub fn cancel(&self) {
        self.state().is_cancelled = true;
        self.0.1.notify_all();
    }

    /// A guard for the future that waits for an operation.
    pub fn cancel_on_drop(&self) -> CancelGuard {
        CancelGuard(self.clone())
    }

    /// The bytes that were written to the target.
    pub fn sent(&self) -> u64 {
        self.state().sent
    }

    /// The bytes that were read from the target.
    pub fn received(&self) -> u64 {
        self.state().received
    }

    pub(crate) fn rate(&self) -> u64 {
        self.state().rate
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.state().is_cancelled { Err(Error::Cancelled) } else { Ok(()) }
    }

    pub(crate) fn pause(&self, time: Duration) -> Result<(), Error> {
        drop(self.0.1.wait_timeout_while(self.state(), time, |it| !it.is_cancelled));
        self.check()
    }

    /// Gives the target time to recover.
    pub(crate) fn back_off(&self, time: Duration) -> Result<(), Error> {
        let is_impatient = self.state().is_impatient;
        self.pause(if is_impatient { Duration::ZERO } else { time })
    }

    pub(crate) fn receive(&self, bytes: usize) -> Result<(), Error> {
        self.state().received += bytes as u64;
        self.pace(bytes)
    }

    pub(crate) fn send(&self, bytes: usize) -> Result<(), Error> {
        self.state().sent += bytes as u64;
        self.pace(bytes)
    }

    /// Waits until the earlier bytes have had their time, and counts `bytes`.
    #[expect(clippy::disallowed_methods, reason = "blocking threads wait in real time")]
    fn pace(&self, bytes: usize) -> Result<(), Error> {
        let (mut state, now) = (self.state(), Instant::now());
        let micros = (bytes as u64 * 1_000_000).checked_div(state.rate).unwrap_or(0);
        let start = state.due.unwrap_or(now).max(now);
        state.due = Some(start + Duration::from_micros(micros));
        drop(state);
        self.pause(start - now)
    }
}
