//! Answers to earlier requests: a retried request gets its first answer, and is not applied again.
//!
//! Answers are evicted mainly by count. The age of an answer is measured with the leaders' wall clocks. If answers
//! were evicted by age alone, a leader whose clock is off by days could evict all answers. Age is therefore
//! considered only when there are very many answers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use imbl::Vector;
use swarm_model::id::RequestId;
use swarm_model::meta::Revision;
use swarm_model::outcome::{Done, Outcome, Rejection};
use swarm_model::units::Timestamp;

/// Number of answers that are always kept: ten seconds' worth at 3,000 requests per second.
const KEPT_LEAST: usize = 32_768;
/// Maximum number of answers, even if all are young: ten seconds' worth at 13,000 requests per second.
const KEPT_MOST: usize = 131_072;
/// How long an answer counts as young. A node stops retrying a client's request before this time has passed.
const YOUNG: Duration = Duration::from_secs(30);
/// Maximum number of answers that are evicted per request, so that no single command takes long.
const DROPPED_MOST: usize = 2;

/// A request, the leader's time and the revision at which it was first applied, and its answer.
/// Rejections are rare and large, so they are boxed. The box does not change the stored form.
pub(super) type Entry = (RequestId, Timestamp, Revision, Result<Done, Box<Rejection>>);

/// A queue of answers, with an index by request.
#[derive(Debug, Clone, Default)]
pub(super) struct Requests {
    by_age: Vector<Entry>,
    /// The position of each answer in `by_age`, plus `dropped`. Only snapshots copy the index.
    numbers: Arc<BTreeMap<RequestId, usize>>,
    dropped: usize,
}

impl Requests {
    fn find(&self, request: RequestId) -> Option<&Entry> {
        self.by_age.get(self.numbers.get(&request)?.wrapping_sub(self.dropped))
    }

    /// The earlier answer to `request`.
    pub(super) fn answer(&self, request: RequestId) -> Option<Outcome> {
        self.find(request).map(|(.., outcome)| outcome.clone().map_err(|it| *it))
    }

    /// The revision at which `request` was applied.
    pub(super) fn revision(&self, request: RequestId) -> Option<Revision> {
        let newest = self.by_age.back().filter(|(id, ..)| *id == request);
        newest.or_else(|| self.find(request)).map(|(_, _, revision, _)| *revision)
    }

    fn push(&mut self, entry: Entry) {
        Arc::make_mut(&mut self.numbers)
            .insert(entry.0, self.dropped.wrapping_add(self.by_age.len()));
        self.by_age.push_back(entry);
    }

    /// Stores an answer, and drops the oldest ones if there are too many.
    pub(super) fn remember(
        &mut self,
        request: RequestId,
        now: Timestamp,
        revision: Revision,
        outcome: Outcome,
    ) {
        self.push((request, now, revision, outcome.map_err(Box::new)));
        for _ in 0..DROPPED_MOST {
            let Some(&(oldest, at, ..)) = self.by_age.front() else { return };
            let kept = if now.since(at) <= YOUNG { KEPT_MOST } else { KEPT_LEAST };
            if self.by_age.len() <= kept {
                return;
            }
            self.by_age.pop_front();
            Arc::make_mut(&mut self.numbers).remove(&oldest);
            self.dropped = self.dropped.wrapping_add(1);
        }
    }

    /// All stored answers, oldest first.
    pub(super) fn entries(&self) -> Vec<Entry> {
        self.by_age.iter().cloned().collect()
    }

    /// Restores the output of [`Requests::entries`].
    pub(super) fn from_entries(entries: Vec<Entry>) -> Self {
        let mut requests = Self::default();
        entries.into_iter().for_each(|entry| requests.push(entry));
        requests
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds `count` more answers, all at the time `at`.
    fn answer(requests: &mut Requests, count: usize, at: u64) {
        let before = requests.by_age.back().map_or(0, |(_, _, age, _)| age.0);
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
        assert_eq!(requests.numbers.len(), requests.by_age.len());
        requests.revision(requests.by_age.front()?.0).map(|age| age.0)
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
        assert!(requests.entries().iter().all(|it| requests.revision(it.0) == Some(it.2)));
    }

    #[test]
    fn an_answer_is_small_and_keeps_its_rejection() {
        let (mut requests, id) = (Requests::default(), RequestId::from_raw(1));
        requests.remember(id, Timestamp::from_millis(0), Revision(1), Err(Rejection::Outdated));
        let entries = requests.entries();
        assert!(size_of_val(&entries[0]) <= 64);
        assert_eq!(Requests::from_entries(entries).answer(id), Some(Err(Rejection::Outdated)));
    }
}
