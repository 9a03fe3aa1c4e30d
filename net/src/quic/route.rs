//! Decides which relays carry the packets for one peer, and when to search for others. No I/O and no timer.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use swarm_model::backoff::doubled;
use swarm_model::id::NodeId;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::tunnel::switch::Pipe;

const RELAYS: usize = 2;
/// A search asks this many of the likeliest candidates.
pub(super) const LIKELY: usize = 3;
/// The same for a metered peer, which only the leader and one other member may reach.
pub(super) const LIKELY_FOR_METERED: usize = 8;
/// The pause after the first search. It doubles with each search.
pub(super) const SEARCH_PAUSE: Duration = Duration::from_millis(250);
/// A route is dialed only if the peer was heard on it within this time.
const FRESH: Duration = Duration::from_secs(5);
/// A route is lost if three packets and this time bring no answer.
const LOST: Duration = Duration::from_secs(1);

/// The times of a route.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    /// After this silence of the peer, packets take all relays. QUIC discards the duplicates.
    quiet: Duration,
    /// The longest pause between searches while the route is lost, and while it works.
    lost: Duration,
    working: Duration,
}

impl Pace {
    pub(super) fn of(is_metered: bool) -> Self {
        let [quiet, lost, working] =
            if is_metered { [30_000, 30_000, 21_600_000] } else { [100, 4_000, 60_000] }
                .map(Duration::from_millis);
        Self { quiet, lost, working }
    }
}

/// The routes of a mesh.
#[derive(Default)]
pub(crate) struct Routes {
    by_peer: Mutex<BTreeMap<NodeId, Arc<Route>>>,
    /// The members that may relay, the likeliest first, and the time of this ranking.
    pub(super) candidates: Mutex<Option<(Instant, Vec<NodeId>)>>,
    /// When this node last warned that it is flooded as a relay.
    pub(super) warned: Mutex<Option<Instant>>,
}

impl Routes {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Arc<Route>>> {
        self.by_peer.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) struct Route {
    pub(super) peer: NodeId,
    pub(super) pipe: Pipe,
    /// Notified by each ping and pong of the peer.
    pub(super) found: Notify,
    pub(super) choice: Mutex<Choice>,
}

impl Route {
    pub(super) fn choice(&self) -> MutexGuard<'_, Choice> {
        self.choice.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Default)]
pub(super) struct Choice {
    relays: Vec<NodeId>,
    /// The first so many relays have answered the last search.
    answers: usize,
    /// The members that the last search has asked. The pong of another member displaces no relay.
    pub(super) asked: Vec<NodeId>,
    /// The relay that delivers first, and the time of its last delivery.
    pub(super) current: Option<(NodeId, Instant)>,
    /// The packets since then, and the time of the third.
    unanswered: (u32, Option<Instant>),
    is_lost: bool,
    /// When all relays were last used. A member that only pretends to deliver cannot attract every packet.
    spread: Option<Instant>,
    pub(super) searched: Option<Instant>,
    rounds: u32,
}

impl Choice {
    pub(super) fn is_fresh(&self, now: Instant) -> bool {
        !self.is_lost && self.current.is_some_and(|it| now - it.1 < FRESH)
    }

    /// Records that `relay` has delivered something from the peer.
    pub(super) fn heard(&mut self, relay: NodeId, is_pong: bool, now: Instant, pace: Pace) {
        if self.is_lost || self.current.is_none_or(|it| it.0 == relay || now - it.1 >= pace.quiet) {
            self.current = Some((relay, now));
        }
        if std::mem::take(&mut self.is_lost) {
            self.rounds = 0;
        }
        self.unanswered = (0, None);
        let is_answer = is_pong && self.asked.contains(&relay);
        if is_answer && self.answers < RELAYS && !self.relays[..self.answers].contains(&relay) {
            self.relays.retain(|it| *it != relay);
            self.relays.insert(self.answers, relay);
            self.relays.truncate(RELAYS);
            self.answers += 1;
        } else if self.relays.len() < RELAYS && !self.relays.contains(&relay) {
            self.relays.push(relay);
        }
    }

    /// The relays for the next packet.
    pub(super) fn send(&mut self, now: Instant, pace: Pace) -> Vec<NodeId> {
        self.unanswered.0 = self.unanswered.0.saturating_add(1);
        if self.unanswered.0 >= 3 && now - *self.unanswered.1.get_or_insert(now) >= LOST {
            self.lose();
        }
        let is_spread_due = self.spread.is_none_or(|at| now - at >= pace.quiet);
        match self.current {
            // The peer has found another relay, or a member only pretends to deliver.
            Some((other, _)) if !self.relays.contains(&other) => {
                self.relays.iter().copied().chain([other]).collect()
            }
            Some((relay, at)) if !self.is_lost && !is_spread_due && now - at < pace.quiet => {
                vec![relay]
            }
            _ => {
                self.spread = Some(now);
                self.relays.clone()
            }
        }
    }

    pub(super) fn lose(&mut self) {
        if !std::mem::replace(&mut self.is_lost, true) {
            self.rounds = 0;
        }
    }

    pub(super) fn is_search_due(&self, now: Instant, pace: Pace) -> bool {
        let pause = match (self.is_lost, self.answers) {
            (true, _) => doubled((SEARCH_PAUSE, pace.lost), self.rounds),
            (false, RELAYS) => pace.working,
            (false, _) => doubled((SEARCH_PAUSE, pace.working), self.rounds),
        };
        self.searched.is_none_or(|at| now - at >= pause)
    }

    /// Begins a search, and returns the members to ask. The unlikely candidates take turns, and only rarely once
    /// the peer seems dead.
    pub(super) fn search(
        &mut self,
        now: Instant,
        candidates: &[NodeId],
        likely: usize,
    ) -> Vec<NodeId> {
        let mut asked = self.relays.clone();
        if self.is_lost || self.answers < RELAYS {
            let (likely, rest) = candidates.split_at(likely.min(candidates.len()));
            asked.extend(likely);
            let turn = match self.rounds as usize {
                round @ 0..8 => round.checked_sub(1),
                round => round.is_multiple_of(8).then_some(6 + round / 8),
            };
            asked.extend(turn.and_then(|it| rest.get(it.checked_rem(rest.len())?)));
            self.rounds = self.rounds.saturating_add(1);
        }
        (self.searched, self.spread, self.answers) = (Some(now), Some(now), 0);
        asked.sort();
        asked.dedup();
        self.asked.clone_from(&asked);
        asked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_route_takes_the_fastest_relay_and_a_quiet_one_takes_both() {
        let (start, pace, mut choice) = (Instant::now(), Pace::of(false), Choice::default());
        let at = |ms| start + Duration::from_millis(ms);
        let all @ [a, b, c, d] = [1, 2, 3, 4].map(NodeId::from_raw);
        assert_eq!(choice.search(start, &all, LIKELY), [a, b, c]);
        [c, a, b].into_iter().for_each(|it| choice.heard(it, true, start, pace));
        assert_eq!(choice.send(at(50), pace), [c]);
        assert_eq!(choice.send(at(150), pace), [c, a]);
        choice.heard(a, false, at(160), pace);
        choice.heard(a, false, at(250), pace);
        assert_eq!(choice.send(at(260), pace), [c, a]);
        (0..3).for_each(|_| assert_eq!(choice.send(at(270), pace), [a]));
        assert!(!choice.is_search_due(at(2000), pace));
        choice.send(at(2000), pace);
        assert!(choice.is_search_due(at(2000), pace) && !choice.is_fresh(at(2000)));
        assert!((0..2).any(|_| choice.search(at(2000), &all, LIKELY).contains(&d)));
    }

    #[test]
    fn a_member_that_was_not_asked_gets_copies_and_displaces_no_relay() {
        let (start, pace, mut choice) = (Instant::now(), Pace::of(false), Choice::default());
        let [a, b, other] = [1, 2, 3].map(NodeId::from_raw);
        for now in [start, start + pace.working] {
            choice.search(now, &[a, b], LIKELY);
            [other, a, b].into_iter().for_each(|it| choice.heard(it, true, now, pace));
            (0..2).for_each(|_| assert_eq!(choice.send(now, pace), [a, b, other]));
        }
    }
}
