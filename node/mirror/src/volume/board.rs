//! What the threads of a volume know without waiting for its disk: the replica's last state, and the leases.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::core::Core;
use super::status::{Silence, Status};
use super::timing::{ABSENCE, SILENCE, SUCCESSION, now};
use crate::protocol::{CopyId, Hello, Record, Standing, State};
use crate::stream::Peer;

#[derive(Debug)]
pub(super) struct Board {
    pub(super) id: CopyId,
    pub(super) record: Record,
    status: Status,
    pub(super) device: Option<u64>,
    /// The last device, until the owner has ended it. Its programs may outlast it.
    pub(super) mounted: Option<u64>,
    pub(super) needs_checkpoint: bool,
    pub(super) peers: BTreeMap<CopyId, Peer>,
    /// The secondaries that have a thread.
    pub(super) dialled: BTreeSet<CopyId>,
    /// When this primary has sent the last pulse that each secondary has answered in this term.
    answered: BTreeMap<CopyId, Duration>,
    /// When this copy may last have answered a pulse. An earlier process may have done so just before this one
    /// began.
    promised: Duration,
    /// When this copy has last answered a pulse, or else learnt of the term.
    heard: Duration,
    /// When the owner has last got the status.
    pub(super) asked: Duration,
    /// When the device has last taken a write.
    pub(super) written: Duration,
    /// Whether this machine shuts down.
    pub(super) is_leaving: bool,
    /// Whether the last pulse has said so of the primary's machine.
    pub(super) is_primary_leaving: bool,
    pub(super) is_closed: bool,
}

impl Board {
    pub(super) fn new(core: &Core) -> Self {
        let stored = core.replica.stored();
        let (peers, dialled, answered) = Default::default();
        let is_first = stored.id.0 == stored.record.term();
        Self {
            id: stored.id,
            record: stored.record.clone(),
            status: core.status(),
            device: None,
            mounted: None,
            needs_checkpoint: core.replica.needs_checkpoint(),
            peers,
            dialled,
            answered,
            // The primary of the first term succeeds nobody.
            promised: if is_first { Duration::ZERO } else { now() },
            heard: now(),
            asked: now(),
            written: Duration::ZERO,
            is_leaving: false,
            is_primary_leaving: false,
            is_closed: false,
        }
    }

    /// Returns whether anything has changed.
    pub(super) fn update(&mut self, core: &Core) -> bool {
        let (record, status) = (&core.replica.stored().record, core.status());
        let needs_checkpoint = core.replica.needs_checkpoint();
        if (&status, core.device, needs_checkpoint)
            == (&self.status, self.device, self.needs_checkpoint)
        {
            return false;
        }
        if record.term() != self.record.term() {
            self.answered.clear();
            self.heard = now();
        }
        (self.record, self.status) = (record.clone(), status);
        (self.device, self.needs_checkpoint) = (core.device, needs_checkpoint);
        true
    }

    pub(super) fn status(&self, now: Duration) -> Status {
        Status { has_lease: self.has_lease(now), silence: self.silence(now), ..self.status.clone() }
    }

    pub(super) fn silence(&self, now: Duration) -> Silence {
        match now.saturating_sub(self.heard) {
            _ if self.status.state != State::Secondary => Silence::None,
            time if time >= ABSENCE => Silence::Long,
            time if time >= SILENCE => Silence::Brief,
            _ => Silence::None,
        }
    }

    /// Whether this is a required secondary that hears its primary.
    pub(super) fn follows(&self, now: Duration) -> bool {
        self.status.state == State::Secondary
            && !self.is_behind(self.id)
            && self.silence(now) == Silence::None
    }

    pub(super) fn has_lease(&self, now: Duration) -> bool {
        self.lease().is_some_and(|(start, end)| (start..end).contains(&now))
    }

    /// The time until the lease or the silence changes by itself.
    pub(super) fn next_change(&self, now: Duration) -> Option<Duration> {
        let silences = (self.heard + SILENCE, self.heard + ABSENCE);
        let (start, end) =
            self.lease().or((self.status.state == State::Secondary).then_some(silences))?;
        [start, end].into_iter().find(|it| *it > now && *it != Duration::MAX).map(|it| it - now)
    }

    /// Only a required secondary can be promoted. So a primary without one needs no lease from anybody.
    fn lease(&self) -> Option<(Duration, Duration)> {
        let end = |copy| self.answered.get(&copy).map_or(Duration::ZERO, |it| *it + SILENCE);
        let end = self.record.required().map(end).min().unwrap_or(Duration::MAX);
        (self.status.state == State::Serving).then_some((self.promised + SUCCESSION, end))
    }

    /// The request that this primary has for `secondary`.
    pub(super) fn hello(&self, secondary: CopyId) -> Option<Hello> {
        let is_primary = matches!(self.status.state, State::Starting | State::Serving);
        let is_placed = secondary != self.id && self.record.standing(secondary).is_some();
        let hello = Hello { term: self.record.term(), primary: self.id, secondary };
        (is_primary && is_placed && !self.is_closed).then_some(hello)
    }

    pub(super) fn has_caught_up(&self, secondary: CopyId) -> bool {
        self.status.sessions.get(&secondary) == Some(&0)
    }

    pub(super) fn is_behind(&self, secondary: CopyId) -> bool {
        self.record.standing(secondary) == Some(Standing::Behind)
    }

    /// Notes that a secondary has answered the pulse that was sent at `sent`.
    pub(super) fn renew(&mut self, hello: Hello, sent: Duration) {
        if self.hello(hello.secondary) == Some(hello) {
            self.answered.insert(hello.secondary, sent);
        }
    }

    /// Promises the sender of `hello` not to serve for a while. Returns whether this secondary follows it.
    pub(super) fn promise(&mut self, hello: Hello, is_leaving: bool) -> bool {
        let own =
            Hello { term: self.record.term(), primary: self.record.primary(), secondary: self.id };
        let follows = hello == own && self.status.state == State::Secondary && !self.is_closed;
        if follows {
            (self.promised, self.heard, self.is_primary_leaving) = (now(), now(), is_leaving);
        }
        follows
    }
}
