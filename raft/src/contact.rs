//! When this node last heard from a valid leader, directly or through another replica. The `service` module
//! records direct contacts, and the `tail` module records indirect ones. The election timer in `pacemaker` starts
//! at the last direct contact.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The time of the last contact. Clones share the time.
#[derive(Debug, Clone)]
pub(crate) struct Contact(Arc<Mutex<Times>>);

#[derive(Debug, Clone, Copy)]
struct Times {
    started: Instant,
    /// The latest time at which the leader is known to have been active.
    last: Instant,
    /// When this node last heard from the leader directly, or took part in a change of the leader.
    direct: Instant,
    /// When the last message from a leader arrived.
    led: Option<Instant>,
    /// Until when this node leaves the campaign to another node.
    deferred: Instant,
    /// When a tailed replica last reported.
    reported: Instant,
    /// The leader's silence in that report.
    standing: Option<Duration>,
}

impl Contact {
    /// Creates a value whose last contact is the current time.
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        let times = Times {
            started: now,
            last: now,
            direct: now,
            led: None,
            deferred: now,
            reported: now,
            standing: None,
        };
        Self(Arc::new(Mutex::new(times)))
    }

    fn times(&self) -> MutexGuard<'_, Times> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a message from the leader.
    pub(crate) fn hear_leader(&self) {
        let (now, mut times) = (Instant::now(), self.times());
        (times.last, times.direct, times.led) = (now, now, Some(now));
    }

    /// Records that another node is about to lead, and gives that node `time` to win.
    pub(crate) fn expect_leader(&self, time: Duration) {
        self.defer(time);
        let (now, mut times) = (Instant::now(), self.times());
        (times.last, times.direct) = (now, now);
    }

    /// Keeps this node from campaigning for `time`.
    pub(crate) fn defer(&self, time: Duration) {
        let mut times = self.times();
        times.deferred = times.deferred.max(Instant::now() + time);
    }

    /// Records that another replica heard from the leader. `ago` is the time since that contact.
    pub(crate) fn relayed(&self, ago: Duration) {
        let Some(then) = Instant::now().checked_sub(ago) else { return };
        let mut times = self.times();
        times.last = times.last.max(then);
    }

    /// Records a report of a tailed replica, with the leader's silence.
    pub(crate) fn report(&self, ago: Option<Duration>) {
        let mut times = self.times();
        (times.reported, times.standing) = (Instant::now(), ago);
    }

    /// The leader's silence, if reports come every `interval`. The wait for the next report does not count.
    pub(crate) fn silence(&self, interval: Duration) -> Duration {
        let times = self.times();
        let overdue = times.reported.elapsed().saturating_sub(interval);
        let reported = times.standing.map_or(Duration::MAX, |ago| ago.saturating_add(overdue));
        times.last.elapsed().min(reported)
    }

    /// The time since the last message from any other replica.
    pub(crate) fn isolation(&self) -> Duration {
        let times = self.times();
        times.reported.max(times.direct).elapsed()
    }

    pub(crate) fn last(&self) -> Instant {
        self.times().last
    }

    /// The last direct contact with the leader.
    pub(crate) fn direct(&self) -> Instant {
        self.times().direct
    }

    /// When the last message from a leader arrived.
    pub(crate) fn led(&self) -> Option<Instant> {
        self.times().led
    }

    /// The time before which this node does not campaign, given the length of its `lease`.
    pub(crate) fn patient_until(&self, lease: Duration) -> Instant {
        let times = self.times();
        times.deferred.max(times.led.unwrap_or(times.started) + lease)
    }
}
