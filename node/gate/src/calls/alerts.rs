//! The problems and alerts that a request may see.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{Shared, join_all};
use swarm_access::resources::{ALERTS, GET, LIST, LOGS};
use swarm_access::{Action, Selection};
use swarm_alerts::{AlertEntry, AlertState, Announcements, Survey, entries, for_everyone};
use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget, Alerts};
use swarm_model::id::{NodeId, TaskId};
use swarm_model::units::{Timestamp, millis};
use swarm_model::view::View;
use swarm_net::task::TaskGroup;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::alerts::list::{self, Surroundings};
use crate::alerts::output;
use crate::pass::Pass;

/// How long a list waits for the output of tasks.
const OUTPUT_PATIENCE: Duration = Duration::from_millis(300);
/// How long the reading goes on, for later lists.
const OUTPUT_DEADLINE: Duration = Duration::from_secs(30);
/// The number of outputs that are being read for one lens.
const READ_AT_ONCE: usize = 32;

/// The last error lines that requests with one lens have read.
type Lines = BTreeMap<(NodeId, TaskId, u32), Line>;
/// A line, or an error after the deadline.
type Line = Shared<oneshot::Receiver<Option<String>>>;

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
    pub async fn alerts(&self, tasks: &TaskGroup) -> Vec<AlertEntry> {
        let mut all = self.visible_alerts(self.selection());
        self.add_last_lines(&self.view(), &mut all, tasks).await;
        all
    }

    /// The current problems that the caller may list, whatever the route and its namespace. Asks no other node.
    pub fn problems(&self) -> Vec<AlertEntry> {
        let mut all = self.visible_alerts(&Selection::All);
        all.retain(|it| {
            let action = Action::new(LIST, ALERTS, it.problem.namespace.as_ref());
            it.state <= AlertState::Firing && self.rights().allows(&action)
        });
        all
    }

    fn visible_alerts(&self, selection: &Selection) -> Vec<AlertEntry> {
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
                        && (*selection == Selection::All
                            || selection.namespace() == problem.namespace)
                }
                AlertTarget::Cluster | AlertTarget::Node(_) if problem.namespace.is_none() => {
                    sees_all
                        || *state <= AlertState::Firing
                            && for_everyone(problem).map(|shown| *problem = shown).is_some()
                }
                AlertTarget::Cluster
                | AlertTarget::Node(_)
                | AlertTarget::Fleet(_)
                | AlertTarget::Volume(_) => {
                    let action = Action::new(LIST, ALERTS, problem.namespace.as_ref());
                    (sees_all || *state <= AlertState::Firing && self.rights().allows(&action))
                        && (*selection == Selection::All
                            || selection.namespace() == problem.namespace)
                }
            }
        });
        all
    }

    fn all_alerts(&self) -> Vec<AlertEntry> {
        let (consensus, now, mut view) = (self.consensus(), self.now(), self.gate.backend.view());
        let limit = self.timing().stretch(crate::alerts::quorum::SILENCE);
        let mut problems = Vec::new();
        if consensus.leader_silent.is_none_or(|it| it > limit) {
            view = self.with_own_statuses(view);
            problems.extend(crate::alerts::quorum::problem(
                &view,
                self.node_id(),
                &consensus.voters,
                &self.heard(),
            ));
        }
        let announced = Announcements {
            full_disks: self.full_disks(),
            quarantined: self.quarantined(),
            taken_ports: self.taken_ports(),
        };
        let source = self.gate.backend.problem_source();
        let around = Surroundings { voters: &consensus.voters, announced, source };
        problems.extend(list::problems(
            &mut lock(&self.shared::<Mutex<Survey>>()),
            &view,
            &around,
            now,
        ));
        let mut all = entries(&view.alerts, problems, now);
        for entry in all.iter_mut().filter(|it| it.state == AlertState::Pending) {
            entry.since = source.map(|it| it.since(&entry.problem).unwrap_or(now));
        }
        // This alert is not in the table.
        let delay = swarm_alerts::Policy(&view.alerts).rule(AlertRule::NoQuorum, None).delay;
        if let Some(entry) = all.iter_mut().find(|it| it.problem.rule == AlertRule::NoQuorum)
            && let Some(silent) = consensus.leader_silent
        {
            if silent >= delay {
                entry.state = AlertState::Firing;
            }
            let began = now.as_millis().saturating_sub(millis(silent));
            entry.since = Some(Timestamp::from_millis(began));
        }
        all
    }

    fn reads_logs(&self, problem: &AlertProblem) -> bool {
        self.rights().allows(&Action::new(GET, LOGS, problem.namespace.as_ref()))
    }

    async fn add_last_lines(&self, view: &View, all: &mut [AlertEntry], tasks: &TaskGroup) {
        let open = all.iter_mut().filter(|it| it.state <= AlertState::Firing);
        let wanted: Vec<_> = open
            .filter(|it| self.reads_logs(&it.problem))
            .filter_map(|it| Some((output::source(view, &it.problem)?, &mut it.problem)))
            .collect();
        let (lines, begun) = self.read_lines(wanted.iter().map(|it| it.0), tasks);
        timeout(self.timing().stretch(OUTPUT_PATIENCE), join_all(begun)).await.ok();
        let table = self.alert_table();
        for (source, problem) in wanted {
            let stored = table.open.get(&problem.key()).map(|it| it.problem.last_line.clone());
            let line = lines.get(&source).and_then(|it| it.clone().now_or_never()?.ok());
            problem.last_line = line.or(stored).flatten();
        }
    }

    /// Returns the lines of `sources`, and those of them that this call has begun to read.
    fn read_lines(
        &self,
        sources: impl Iterator<Item = (NodeId, TaskId, u32)>,
        tasks: &TaskGroup,
    ) -> (Lines, Vec<Line>) {
        let (cache, heard) = (self.cache::<Mutex<Lines>>(), self.heard());
        let mut known = lock(&cache);
        known.retain(|_, it| it.clone().now_or_never().is_none_or(|line| line.is_ok()));
        let mut lines = known.clone();
        lines.retain(|_, it| it.peek().is_none());
        let (running, mut begun) = (lines.len(), Vec::new());
        for source @ (node, task, _) in sources {
            if let Some(line) = known.get(&source) {
                lines.insert(source, line.clone());
            } else if running + begun.len() < READ_AT_ONCE && heard.contains(&node) {
                let read = output::last_line(self.logs(node, vec![task], output::QUERY));
                let ((sender, line), stop) = (oneshot::channel(), tasks.token());
                tasks.spawn("last error line", async move {
                    if let Some(Ok(text)) =
                        stop.run_until_cancelled(timeout(OUTPUT_DEADLINE, read)).await
                    {
                        sender.send(text).ok();
                    }
                });
                begun.push(lines.entry(source).or_insert(line.shared()).clone());
            }
        }
        known.clone_from(&lines);
        (lines, begun)
    }
}
