//! What a view does not show: the problems of sites and fleets, which a crate above this one finds, how long
//! each problem has lasted, when the daemons have started, and why they are absent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use swarm_alerts::{Absences, Policy, Starts};
use swarm_model::alert::{AlertKey, AlertProblem, Alerts};
use swarm_model::units::Timestamp;

/// Finds the current problems. It must not block.
pub type FindProblems = dyn Fn(&Alerts) -> Vec<AlertProblem> + Send + Sync;

/// Connects the node's alerting with the federation, in both directions.
#[derive(Debug, Default)]
pub struct ProblemSource {
    find: Mutex<Option<Weak<FindProblems>>>,
    /// The firing alerts whose problem the leader no longer finds.
    recovering: Mutex<BTreeSet<AlertKey>>,
    /// When this node first found each problem of its last evaluation.
    onsets: Mutex<BTreeMap<AlertKey, Timestamp>>,
    starts: Mutex<Starts>,
    absences: Mutex<Absences>,
}

impl ProblemSource {
    /// The starts that this node has seen.
    pub fn starts(&self) -> MutexGuard<'_, Starts> {
        self.starts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Why nodes are absent, as they have told this one.
    pub fn absences(&self) -> MutexGuard<'_, Absences> {
        self.absences.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes each evaluation and each list call `find`, until the caller drops it.
    pub fn set(&self, find: &Arc<FindProblems>) {
        *self.find.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::downgrade(find));
    }

    /// The further problems whose rules are on.
    pub fn problems(&self, table: &Alerts) -> Vec<AlertProblem> {
        let find = self.find.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut all = find.and_then(|it| it.upgrade()).map_or_else(Vec::new, |find| find(table));
        all.retain(|it| Policy(table).rule(it.rule, None).enabled);
        all
    }

    /// Takes the result of an evaluation.
    pub fn note(&self, table: &Alerts, problems: &[AlertProblem], now: Timestamp) {
        let mut keys = BTreeSet::from_iter(table.firing().map(|it| it.problem.key()));
        let mut onsets = self.onsets.lock().unwrap_or_else(PoisonError::into_inner);
        let earlier = std::mem::take(&mut *onsets);
        for key in problems.iter().map(AlertProblem::key) {
            keys.remove(&key);
            onsets.insert(key, earlier.get(&key).copied().unwrap_or(now));
        }
        *self.recovering.lock().unwrap_or_else(PoisonError::into_inner) = keys;
    }

    /// When this node first found `problem`; `None` if it has begun after the last evaluation.
    pub fn since(&self, problem: &AlertProblem) -> Option<Timestamp> {
        self.onsets.lock().unwrap_or_else(PoisonError::into_inner).get(&problem.key()).copied()
    }

    /// The problems whose alerts fire, and are neither recovering nor silenced. Only for the leader.
    pub fn lasting<'a>(&self, table: &'a Alerts, now: Timestamp) -> Vec<&'a AlertProblem> {
        let recovering = self.recovering.lock().unwrap_or_else(PoisonError::into_inner);
        let firing = table.firing().map(|it| &it.problem).filter(|it| it.caused_by.is_none());
        let lasting = firing.filter(|it| !recovering.contains(&it.key()));
        lasting.filter(|it| Policy(table).silenced_until(it, now).is_none()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_keeps_its_onset_until_it_ends() {
        let (source, problem) = (ProblemSource::default(), swarm_alerts::no_quorum("a", 3, &[]));
        for (now, is_present, expect) in
            [(1, true, Some(1)), (2, true, Some(1)), (3, false, None), (4, true, Some(4))]
        {
            let found = is_present.then(|| problem.clone());
            source.note(&Alerts::default(), found.as_slice(), Timestamp::from_millis(now));
            assert_eq!(source.since(&problem), expect.map(Timestamp::from_millis));
        }
    }
}
