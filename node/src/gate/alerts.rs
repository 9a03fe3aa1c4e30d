//! The problems and alerts that a request may see.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use swarm_access::resources::{ALERTS, GET, LIST, LOGS};
use swarm_access::{Action, Selection};
use swarm_alerts::{AlertEntry, AlertState, Survey, entries};
use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget, Alerts};
use swarm_model::id::{NodeId, TaskId};
use swarm_model::units::{Timestamp, millis};
use swarm_model::view::View;
use tokio::time::timeout;

use super::pass::Pass;
use crate::alerts::{output, quorum};

/// How long a list waits for the output of tasks.
const OUTPUT_PATIENCE: Duration = Duration::from_millis(300);
/// The number of outputs that one request reads.
const READ_AT_ONCE: usize = 32;

/// The last error lines that requests with one lens have read.
type Lines = BTreeMap<(NodeId, TaskId, u32), Option<String>>;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pass {
    /// The whole table of alerts. A handler shows only what its route and [`Self::view`] allow.
    pub fn alert_table(&self) -> Arc<Alerts> {
        self.gate.backend.view().alerts.clone()
    }

    /// Whether the caller may read the alerts of the whole cluster.
    pub fn sees_all_alerts(&self) -> bool {
        self.rights().allows(&Action::new(LIST, ALERTS, None))
    }

    /// The current problems and the stored alerts, as far as the request sees them.
    pub async fn alerts(&self) -> Vec<AlertEntry> {
        let (mut all, view, sees_all) = (self.all_alerts(), self.view(), self.sees_all_alerts());
        all.retain_mut(|AlertEntry { problem, state, .. }| {
            if !self.reads_logs(problem) {
                problem.last_line = None;
            }
            problem
                .caused_by
                .take_if(|it| it.service().is_some_and(|id| !view.services.contains_key(&id)));
            match problem.target {
                AlertTarget::Service(id) if view.services.contains_key(&id) => true,
                // The namespace of a removed service may have gone to another tenant.
                AlertTarget::Service(_) => {
                    sees_all
                        && (*self.selection() == Selection::All
                            || self.selection().namespace() == problem.namespace)
                }
                // The stored alert of a node names services of all namespaces.
                AlertTarget::Cluster | AlertTarget::Node(_) => {
                    sees_all
                        || *state <= AlertState::Firing
                            && [AlertRule::NoQuorum, AlertRule::NodeDown].contains(&problem.rule)
                }
            }
        });
        self.add_last_lines(&view, &mut all).await;
        all
    }

    fn all_alerts(&self) -> Vec<AlertEntry> {
        let (consensus, now, mut view) = (self.consensus(), self.now(), self.gate.backend.view());
        let limit = self.timing().stretch(quorum::SILENCE);
        let mut problems = Vec::new();
        if consensus.leader_silent.is_none_or(|it| it > limit) {
            view = self.with_own_statuses(view);
            problems.extend(quorum::problem(
                &view,
                self.node_id(),
                &consensus.voters,
                &self.heard(),
            ));
        }
        problems.extend(lock(&self.shared::<Mutex<Survey>>()).problems(&view, now));
        let mut all = entries(&view.alerts, problems, now);
        // This alert is not in the table.
        let delay = swarm_alerts::Policy(&view.alerts).rule(AlertRule::NoQuorum, None).delay;
        if let Some(entry) = all.iter_mut().find(|it| it.problem.rule == AlertRule::NoQuorum)
            && consensus.leader_silent >= Some(delay)
        {
            entry.state = AlertState::Firing;
            let silent = consensus.leader_silent.map_or(0, millis);
            entry.since = Some(Timestamp::from_millis(now.as_millis().saturating_sub(silent)));
        }
        all
    }

    fn reads_logs(&self, problem: &AlertProblem) -> bool {
        self.rights().allows(&Action::new(GET, LOGS, problem.namespace.as_ref()))
    }

    async fn add_last_lines(&self, view: &View, all: &mut [AlertEntry]) {
        let (cache, heard, table) =
            (self.cache::<Mutex<Lines>>(), self.heard(), self.alert_table());
        let (known, mut lines) = (lock(&cache).clone(), Lines::new());
        let (mut wanted, mut reads) = (Vec::new(), Vec::new());
        for entry in all.iter_mut().filter(|it| it.state <= AlertState::Firing) {
            let source = output::source(view, &entry.problem);
            let Some(source @ (node, task, _)) = source.filter(|_| self.reads_logs(&entry.problem))
            else {
                continue;
            };
            if let Some(line) = known.get(&source) {
                lines.insert(source, line.clone());
            } else if reads.len() < READ_AT_ONCE && heard.contains(&node) {
                let line = output::last_line(self.logs(node, vec![task], output::QUERY));
                let line = timeout(self.timing().stretch(OUTPUT_PATIENCE), line);
                reads.push(async move { Some((source, line.await.ok()?)) });
            }
            wanted.push((source, &mut entry.problem));
        }
        let read = join_all(reads).await;
        lines.extend(read.into_iter().flatten());
        for (source, problem) in wanted {
            let stored = table.open.get(&problem.key()).map(|it| &it.problem.last_line);
            problem.last_line = lines.get(&source).or(stored).cloned().flatten();
        }
        *lock(&cache) = lines;
    }
}
