//! Problems that a view does not show: those of sites and fleets, which a crate above this one finds.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use swarm_alerts::Policy;
use swarm_model::alert::{AlertProblem, Alerts};

/// Finds the current problems. It must not block.
pub type FindProblems = dyn Fn(&Alerts) -> Vec<AlertProblem> + Send + Sync;

/// Holds the function that the node asks for further problems.
#[derive(Debug, Default)]
pub struct ProblemSource(Mutex<Option<Weak<FindProblems>>>);

impl ProblemSource {
    /// Makes each evaluation and each list call `find`, until the caller drops it.
    pub fn set(&self, find: &Arc<FindProblems>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::downgrade(find));
    }

    /// The further problems whose rules are on.
    pub fn problems(&self, table: &Alerts) -> Vec<AlertProblem> {
        let find = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut all = find.and_then(|it| it.upgrade()).map_or_else(Vec::new, |find| find(table));
        all.retain(|it| Policy(table).rule(it.rule, None).enabled);
        all
    }
}
