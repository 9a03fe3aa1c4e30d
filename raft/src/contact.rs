//! When this node last heard from a valid leader, directly or through another replica. The `service` module
//! records direct contacts, and the `tail` module records indirect ones. The election timer in `pacemaker` starts
//! at the last direct contact.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The time of the last contact. Clones share the time.
#[derive(Debug, Clone)]
pub(crate) struct Contact(Arc<Mutex<Times>>);

#[derive(Debug, Clone, Copy)]
struct Times {
    /// The latest time at which the leader is known to have been active.
    last: Instant,
    /// When the leader last contacted this node directly.
    direct: Instant,
}

impl Contact {
    /// Creates a value whose last contact is the current time.
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self(Arc::new(Mutex::new(Times { last: now, direct: now })))
    }

    pub(crate) fn touch(&self) {
        let now = Instant::now();
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Times { last: now, direct: now };
    }

    /// Records that another replica heard from the leader. `ago` is the time since that contact.
    pub(crate) fn relayed(&self, ago: Duration) {
        let Some(then) = Instant::now().checked_sub(ago) else { return };
        let mut times = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        times.last = times.last.max(then);
    }

    pub(crate) fn last(&self) -> Instant {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).last
    }

    /// The last direct contact with the leader.
    pub(crate) fn direct(&self) -> Instant {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).direct
    }
}
