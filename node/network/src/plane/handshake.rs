//! The state of the agreement on keys with one node: when to send an offer, and which greetings to accept. Pure,
//! apart from randomness.

use std::time::{Duration, Instant};

use super::path::Silence;
use crate::frames::{Credentials, Greeting, Own};
use crate::topology::Identity;

/// After this many repetitions of an offer, the daemons are asked to exchange tickets over the mesh.
const REPETITIONS: u32 = 2;
/// Signatures cost time, so the check of one begins a pause: after an authentic offer, and after a forgery.
const AFTER_OFFER: Duration = Duration::from_millis(50);
const AFTER_FORGERY: Duration = Duration::from_secs(1);
/// A later answer may have been withheld, and lead to a key that the node no longer has.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// What to do about a greeting.
#[derive(Debug)]
pub(super) enum Step {
    /// It is a new offer.
    Answer,
    /// It repeats the offer that got this answer.
    Repeat(Vec<u8>),
    /// It answers this offer.
    Accept(Box<Own>),
}

#[derive(Debug, Default)]
pub(super) struct Handshake {
    pub(super) identity: Option<Identity>,
    /// Runs while a key is needed.
    silence: Silence,
    /// Stays after the need has ended, because the offers of both nodes may have crossed.
    offer: Option<Box<Own>>,
    /// The node's newest offer, and its answer.
    pub(super) answered: [Vec<u8>; 2],
    /// The stamp of that offer, or a later start number from an answer.
    newest: (u64, u64),
    offered_at: Option<Instant>,
    /// The ends of the pauses: for offers from any address, for those from the node's own, and for answers.
    deaf_until: [Option<Instant>; 3],
}

impl Handshake {
    /// The offer to send now, if any, and the time of the next call. Call this while a key is needed.
    pub(super) fn due(
        &mut self,
        now: Instant,
        is_metered: bool,
        new: impl FnOnce() -> Option<Own>,
    ) -> (Option<Vec<u8>>, Option<Instant>) {
        let rest = self.silence.next_if_metered().filter(|end| is_metered && now < *end);
        let is_first = self.silence.next().is_none();
        if is_first {
            self.offer = self.identity.and_then(|_| new()).map(Box::new);
            self.silence.wait(now, Duration::ZERO);
        }
        let is_due = is_first || rest.is_none() && self.silence.asks(now, Duration::ZERO);
        self.offered_at = is_due.then_some(now).or(self.offered_at);
        let offer = self.offer.as_ref().filter(|_| is_due);
        (offer.map(|it| it.greeting.bytes.clone()), rest.or(self.silence.next()))
    }

    /// Records that no key is needed any more.
    pub(super) fn end(&mut self) {
        self.silence.end();
    }

    pub(super) fn hurry(&mut self, now: Instant) {
        self.silence.hurry(now);
    }

    pub(super) fn is_running(&self) -> bool {
        self.silence.next().is_some()
    }

    pub(super) fn is_silent(&self) -> bool {
        self.silence.is_silent()
    }

    /// Whether a key is needed that the direct path has not brought.
    pub(super) fn needs_mesh(&self) -> bool {
        self.is_running() && (self.offer.is_none() || self.silence.asked() >= REPETITIONS)
    }

    /// Judges a greeting in the name of the node; `None` if it is forged, replayed, or from an older copy of it.
    pub(super) fn hear(
        &mut self,
        now: Instant,
        own: &Credentials,
        theirs: &Greeting,
        is_from_its_address: bool,
    ) -> Option<Step> {
        if theirs.bytes == self.answered[0] {
            return Some(Step::Repeat(self.answered[1].clone()));
        }
        let (stamp, offer) =
            (theirs.stamp(), theirs.answers().and(self.offer.as_ref()).map(|it| &it.greeting));
        let is_fresh = match theirs.answers() {
            Some(number) => {
                number == offer?.terms().number
                    && stamp.0 >= self.newest.0
                    && now < self.offered_at? + ANSWER_WITHIN
            }
            None => stamp > self.newest,
        };
        let (key, boot) = self.identity?;
        let deaf_until = &mut self.deaf_until[offer.map_or(is_from_its_address.into(), |_| 2)];
        if !is_fresh || stamp.0 < boot || deaf_until.is_some_and(|end| now < end) {
            return None;
        }
        if !theirs.is_authentic(key, own, offer) {
            *deaf_until = Some(now + AFTER_FORGERY);
            return None;
        }
        if offer.is_none() {
            (self.newest, *deaf_until) = (stamp, Some(now + AFTER_OFFER));
            return Some(Step::Answer);
        }
        self.newest = self.newest.max((stamp.0, 0));
        self.offer.take().map(Step::Accept)
    }
}
