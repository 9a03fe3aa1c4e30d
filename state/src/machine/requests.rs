//! Answers to earlier requests: a retried request gets its first answer, and is not applied again.
//!
//! Answers are evicted mainly by count. The age of an answer is measured with the leaders' wall clocks. If answers
//! were evicted by age alone, a leader whose clock is off by days could evict all answers. Age is therefore
//! considered only when there are very many answers.

use std::time::Duration;

use imbl::{OrdMap, OrdSet};

use swarm_model::id::RequestId;
use swarm_model::meta::Revision;
use swarm_model::outcome::Outcome;
use swarm_model::units::Timestamp;

/// Number of answers that are always kept: ten seconds' worth at 3,000 requests per second.
const KEPT_LEAST: usize = 32_768;
/// Maximum number of answers, even if all are young: ten seconds' worth at 13,000 requests per second.
const KEPT_MOST: usize = 131_072;
/// How long an answer counts as young. A node stops retrying a client's request before this time has passed.
const YOUNG: Duration = Duration::from_secs(30);
/// Maximum number of answers that are evicted per request, so that no single command takes long.
const DROPPED_MOST: usize = 2;

/// An earlier answer.
#[derive(Debug, Clone)]
struct Given {
    /// When the request was applied, by the clock of the leader at that time.
    at: Timestamp,
    /// The revision of the change. Log entries that repeat the request have later revisions.
    revision: Revision,
    outcome: Outcome,
}

/// An answer in a snapshot.
pub(super) type Entry = (RequestId, Timestamp, Revision, Outcome);

/// Answers by request, and requests by age.
#[derive(Debug, Clone, Default)]
pub(super) struct Requests {
    answers: OrdMap<RequestId, Given>,
    by_age: OrdSet<(Revision, RequestId)>,
}

impl Requests {
    /// The earlier answer to `request`.
    pub(super) fn answer(&self, request: RequestId) -> Option<Outcome> {
        self.answers.get(&request).map(|given| given.outcome.clone())
    }

    /// The revision at which `request` was applied.
    pub(super) fn revision(&self, request: RequestId) -> Option<Revision> {
        self.answers.get(&request).map(|given| given.revision)
    }

    /// Stores an answer, and drops the oldest ones if there are too many.
    pub(super) fn remember(
        &mut self,
        request: RequestId,
        now: Timestamp,
        revision: Revision,
        outcome: Outcome,
    ) {
        self.answers.insert(request, Given { at: now, revision, outcome });
        self.by_age.insert((revision, request));
        for _ in 0..DROPPED_MOST {
            let Some((age, oldest)) = self.by_age.get_min().cloned() else { return };
            let young = |given: &Given| now.since(given.at) <= YOUNG;
            let young = self.answers.get(&oldest).is_some_and(young);
            let kept = if young { KEPT_MOST } else { KEPT_LEAST };
            if self.by_age.len() <= kept {
                return;
            }
            self.by_age.remove(&(age, oldest));
            self.answers.remove(&oldest);
        }
    }

    /// All stored answers, oldest first.
    pub(super) fn entries(&self) -> Vec<Entry> {
        let entry =
            |id: &RequestId, given: &Given| (*id, given.at, given.revision, given.outcome.clone());
        let ids = self.by_age.iter().map(|(_, id)| id);
        ids.filter_map(|id| self.answers.get(id).map(|given| entry(id, given))).collect()
    }

    /// Restores the output of [`Requests::entries`].
    pub(super) fn from_entries(entries: Vec<Entry>) -> Self {
        let mut requests = Self::default();
        for (id, at, revision, outcome) in entries {
            requests.answers.insert(id, Given { at, revision, outcome });
            requests.by_age.insert((revision, id));
        }
        requests
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::outcome::Done;

    /// Adds `count` more answers, all at the time `at`.
    fn answer(requests: &mut Requests, count: usize, at: u64) {
        let before = requests.by_age.get_max().map_or(0, |(age, _)| age.0);
        for revision in (before + 1..).take(count) {
            let id = RequestId::from_raw(u128::from(revision));
            requests.remember(
                id,
                Timestamp::from_millis(at),
                Revision(revision),
                Ok(Done::Nothing),
            );
        }
    }

    fn oldest(requests: &Requests) -> Option<u64> {
        assert_eq!(requests.answers.len(), requests.by_age.len());
        requests.by_age.get_min().map(|(age, _)| age.0)
    }

    #[test]
    fn minimum_number_of_answers_is_kept_with_wrong_clocks() {
        let mut requests = Requests::default();
        answer(&mut requests, KEPT_LEAST - 2, 0);
        answer(&mut requests, 1, u64::MAX);
        answer(&mut requests, 1, 0);
        assert_eq!(oldest(&requests), Some(1));
        answer(&mut requests, 1, u64::MAX);
        assert_eq!(oldest(&requests), Some(2), "the oldest answer is evicted");
    }

    #[test]
    fn young_answers_are_kept_under_load_and_old_ones_are_dropped_gradually() {
        let mut requests = Requests::default();
        answer(&mut requests, KEPT_MOST + 5, 1_000);
        assert_eq!(requests.by_age.len(), KEPT_MOST);
        assert_eq!(oldest(&requests), Some(6));
        answer(&mut requests, 1, 32_000);
        assert_eq!(oldest(&requests), Some(8), "a request evicts at most two answers");
        answer(&mut requests, KEPT_MOST, 32_000);
        assert_eq!(requests.by_age.len(), KEPT_MOST, "young answers replace the old ones");
        answer(&mut requests, KEPT_MOST, 90_000);
        answer(&mut requests, KEPT_MOST - KEPT_LEAST, 150_000);
        assert!(requests.by_age.len() < KEPT_MOST, "{}", requests.by_age.len());
    }
}
