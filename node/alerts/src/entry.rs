//! Problems and alerts as one list, for the API.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use swarm_model::alert::{Alert, AlertProblem, AlertSeverity, Alerts};
use swarm_model::fnv::hash64;
use swarm_model::ordering::OrderBy as _;
use swarm_model::units::Timestamp;

use crate::policy::Policy;

/// How far a problem has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum AlertState {
    /// It has not lasted long enough, or another problem causes it.
    Pending,
    /// Its alert fires.
    Firing,
    /// It is over, but has not been absent for long enough.
    Recovering,
    /// Its alert is resolved.
    Resolved,
}

/// A problem, with the state of its alert.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct AlertEntry {
    /// Unique in the list. It stays the same until the alert is resolved.
    #[serde(rename = "ID")]
    pub id: String,
    /// The state.
    pub state: AlertState,
    /// The severity of the rule.
    pub severity: AlertSeverity,
    /// When the problem began. While it is pending, when the answering node first saw it.
    pub since: Option<Timestamp>,
    /// When the problem ended, if its alert is resolved.
    pub ended_at: Option<Timestamp>,
    /// The end of its silence.
    pub silenced_until: Option<Timestamp>,
    /// The problem.
    pub problem: AlertProblem,
}

/// The current problems, worst first; then the recovering alerts; then the resolved ones, newest first.
pub fn entries(table: &Alerts, mut problems: Vec<AlertProblem>, now: Timestamp) -> Vec<AlertEntry> {
    let entry = |problem: AlertProblem, state, alert: Option<&Alert>| {
        let ended_at = alert.and_then(|it| it.ended_at);
        AlertEntry {
            id: format!("{:016x}", hash64(format!("{:?}", (problem.key(), ended_at)).bytes())),
            state,
            severity: problem.rule.severity(),
            since: alert.map(|it| it.since),
            ended_at,
            silenced_until: Policy(table)
                .silenced_until(&problem, now)
                .filter(|_| ended_at.is_none()),
            problem,
        }
    };
    problems.order_by_key(|it| {
        (Reverse(it.rule.severity()), it.rule.is_of_service(), it.key().1, it.name.clone())
    });
    let present: BTreeSet<_> = problems.iter().map(AlertProblem::key).collect();
    let current = problems.into_iter().map(|problem| {
        match table.open.get(&problem.key()).filter(|it| it.ended_at.is_none()) {
            Some(alert) => entry(problem, AlertState::Firing, Some(alert)),
            None => entry(problem, AlertState::Pending, None),
        }
    });
    let recovering = table.firing().filter(|it| !present.contains(&it.problem.key()));
    let resolved = table.open.values().filter(|it| it.ended_at.is_some()).chain(&table.resolved);
    current
        .chain(recovering.map(|it| entry(it.problem.clone(), AlertState::Recovering, Some(it))))
        .chain(resolved.map(|it| entry(it.problem.clone(), AlertState::Resolved, Some(it))))
        .collect()
}
