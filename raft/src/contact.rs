//! When this node last heard from a valid leader, directly or through another replica. The `service` module
//! records direct contacts, and the `tail` module records indirect ones. The election timer in `pacemaker` starts
//! at the last direct contact.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::Instant;

/// Reads cause thousands of heartbeats per second. Timers are set again at most this often.
const REARM: Duration = Duration::from_millis(20);

/// The time of the last contact. Clones share the time.
#[derive(Debug, Clone)]
pub(crate) struct Contact(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    times: Mutex<Times>,
    changed: Notify,
    doubted: Notify,
}

#[derive(Debug, Clone, Copy)]
struct Times {
    started: Instant,
    /// The latest time at which the leader is known to have been active.
    last: Instant,
    /// When this node last heard from the leader directly, or took part in a change of the leader.
    direct: Instant,
    /// When the last message from a leader arrived.
    led: Option<Instant>,
    /// When the leader was found to be gone, unless a leader was heard since.
    ended: Option<Instant>,
    /// When a heartbeat was last announced to the timers.
    beat: Instant,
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
            ended: None,
            beat: now,
            deferred: now,
            reported: now,
            standing: None,
        };
        Self(Arc::new(Inner {
            times: Mutex::new(times),
            changed: Notify::new(),
            doubted: Notify::new(),
        }))
    }

    fn times(&self) -> MutexGuard<'_, Times> {
        self.0.times.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a message from the leader.
    pub(crate) fn hear_leader(&self) {
        let (now, mut times) = (Instant::now(), self.times());
        (times.last, times.direct, times.led) = (now, now, Some(now));
        // The lease replaces the wait for a candidate.
        (times.ended, times.deferred) = (None, now);
    }

    /// Lets the timers that wait for the leader start again, so that they never wake an idle process.
    pub(crate) fn note_heartbeat(&self) {
        let mut times = self.times();
        if times.beat.elapsed() >= REARM {
            times.beat = Instant::now();
            self.0.changed.notify_waiters();
        }
    }

    /// Ends the lease of a leader that is gone.
    pub(crate) fn end_lease(&self) {
        self.times().ended = Some(Instant::now());
        self.0.changed.notify_waiters();
    }

    /// Whether the lease was ended, and would otherwise still hold.
    pub(crate) fn is_cut_short(&self, lease: Duration) -> bool {
        let times = self.times();
        times.ended.is_some() && times.led.is_some_and(|at| at.elapsed() < lease)
    }

    /// Completes at the first heartbeat or early end of the lease after this call.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.0.changed.notified()
    }

    /// Asks for a probe of the leader.
    pub(crate) fn doubt(&self) {
        self.0.doubted.notify_one();
    }

    /// Completes when a probe is asked for.
    pub(crate) fn doubted(&self) -> Notified<'_> {
        self.0.doubted.notified()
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

    /// When the last message from a leader arrived, unless that leader is gone.
    pub(crate) fn led(&self) -> Option<Instant> {
        let times = self.times();
        times.led.filter(|_| times.ended.is_none())
    }

    /// The time before which this node does not campaign, given the length of its `lease`.
    pub(crate) fn patient_until(&self, lease: Duration) -> Instant {
        let times = self.times();
        let expiry = times.led.unwrap_or(times.started) + lease;
        times.deferred.max(times.ended.map_or(expiry, |ended| ended.min(expiry)))
    }
}
