//! Wakes threads of this process.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Instant;

use crate::time::now;

/// Counts notifications, and wakes the threads that wait for the next one.
#[derive(Debug, Default)]
pub(super) struct Signal {
    count: Mutex<u64>,
    changed: Condvar,
}

impl Signal {
    /// The number of notifications so far.
    pub(super) fn count(&self) -> u64 {
        *self.count.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a notification, and wakes all waiting threads.
    pub(super) fn notify(&self) {
        *self.count.lock().unwrap_or_else(PoisonError::into_inner) += 1;
        self.changed.notify_all();
    }

    /// Waits until the number of notifications exceeds `known`, or until the time `until`. Returns the number of
    /// notifications.
    pub(super) fn wait(&self, known: u64, until: Option<Instant>) -> u64 {
        let count = self.count.lock().unwrap_or_else(PoisonError::into_inner);
        let is_known = |count: &mut u64| *count == known;
        let count = match until {
            None => self.changed.wait_while(count, is_known),
            Some(until) => {
                let left = until.saturating_duration_since(now());
                let waited = self.changed.wait_timeout_while(count, left, is_known);
                return *waited.unwrap_or_else(PoisonError::into_inner).0;
            }
        };
        *count.unwrap_or_else(PoisonError::into_inner)
    }
}
