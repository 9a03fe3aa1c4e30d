//! Debounces the health of tasks, so that a flapping task does not fill the Raft log. A change that affects only
//! health is recorded at most once per second. Pure.
//!
//! A new state of a task is never delayed. Delayed changes survive a change of leader, because the agents report
//! them again to the next leader.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::command::StatusReport;
use swarm_model::id::{NodeId, TaskId};
use swarm_model::task::TaskStatus;
use swarm_model::view::View;
use tokio::time::Instant;

/// Minimum time between two records of one task's health.
pub(super) const PAUSE: Duration = Duration::from_secs(1);

/// Reports by node.
pub(super) type Reports = BTreeMap<NodeId, Vec<StatusReport>>;

/// When each task was last recorded, and the reports that are being delayed.
#[derive(Debug, Default)]
pub(super) struct Debounce {
    recorded: BTreeMap<TaskId, Instant>,
    held: BTreeMap<TaskId, (NodeId, TaskStatus)>,
}

impl Debounce {
    /// When the next delayed report is due.
    pub(super) fn next(&self) -> Option<Instant> {
        let due = |task: &TaskId| self.recorded.get(task).map(|at| *at + PAUSE);
        self.held.keys().filter_map(due).min()
    }

    /// The reports to record now, selected from `reports` and from the delayed reports.
    pub(super) fn admit(&mut self, view: &View, now: Instant, reports: Reports) -> Reports {
        self.recorded.retain(|_, at| now < *at + PAUSE);
        let mut admitted = Reports::new();
        for (node, reports) in reports {
            for report in reports {
                let StatusReport { task, status } = &report;
                // A node may report on a task that runs on another node. Such false reports are dropped later,
                // when the reports are recorded. Until then, they must not replace a delayed report from the node
                // that really runs the task.
                let known = view.tasks.get(task).filter(|known| known.node == Some(node));
                let Some(known) = known else {
                    admitted.entry(node).or_default().push(report);
                    continue;
                };
                let only_health = known.status.state == status.state;
                if only_health && self.recorded.contains_key(task) {
                    self.held.insert(*task, (node, report.status));
                    continue;
                }
                self.held.remove(task);
                if known.status != *status {
                    self.recorded.insert(*task, now);
                }
                admitted.entry(node).or_default().push(report);
            }
        }
        let recorded = &self.recorded;
        for (task, (node, status)) in
            self.held.extract_if(.., |task, _| !recorded.contains_key(task)).collect::<Vec<_>>()
        {
            self.recorded.insert(task, now);
            admitted.entry(node).or_default().push(StatusReport { task, status });
        }
        admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use swarm_model::probe::{Health, HealthState};
    use swarm_model::task_state::ObservedState::{self, Failed, Running, Starting};
    use swarm_model::units::Timestamp;

    const NODE: NodeId = NodeId::from_raw(1);

    fn status(state: ObservedState, ready: bool) -> TaskStatus {
        let health = Health { status: HealthState::Healthy, ready, message: String::new() };
        TaskStatus { health: Some(health), ..TaskStatus::new(state, Timestamp::default(), "") }
    }

    /// A leader with one recorded task.
    struct Leader {
        view: View,
        debounce: Debounce,
        records: usize,
    }

    impl Leader {
        fn new() -> Self {
            let mut view = View::default();
            view.put_task(crate::leader::recorder::sample_task(NODE, status(Starting, false)));
            Self { view, debounce: Debounce::default(), records: 0 }
        }

        fn recorded(&self) -> &TaskStatus {
            &self.view.tasks[&TaskId::from_raw(1)].status
        }

        /// Handles a report of `status`. If `status` is `None`, handles only the delayed reports. Returns the
        /// number of reports to record.
        fn hears(&mut self, at: Instant, status: Option<TaskStatus>) -> usize {
            let report = status.map(|status| StatusReport { task: TaskId::from_raw(1), status });
            let reports = report.map(|report| (NODE, vec![report])).into_iter().collect();
            let admitted = self.debounce.admit(&self.view, at, reports);
            let mut records = 0;
            for report in admitted.into_values().flatten() {
                if report.status != *self.recorded() {
                    records += 1;
                    let task = &self.view.tasks[&report.task];
                    let task = swarm_model::task::Task::clone(task);
                    self.view.put_task(swarm_model::task::Task { status: report.status, ..task });
                }
            }
            self.records += records;
            records
        }
    }

    #[test(paused)]
    async fn health_is_recorded_once_a_second_and_states_at_once() {
        let (mut leader, began) = (Leader::new(), Instant::now());
        let at = |millis| began + Duration::from_millis(millis);
        assert_eq!(leader.hears(at(0), Some(status(Running, true))), 1);
        assert_eq!(leader.hears(at(10), Some(status(Running, false))), 0, "the report is delayed");
        assert_eq!(leader.hears(at(20), Some(status(Running, true))), 0);
        assert_eq!(leader.hears(at(30), Some(status(Running, false))), 0);
        assert_eq!(leader.debounce.next(), Some(at(1000)));
        assert_eq!(leader.hears(at(1000), None), 1, "only the newest report is passed on");
        assert!(!leader.recorded().is_ready());
        assert_eq!(leader.debounce.next(), None);
        assert_eq!(leader.hears(at(1010), Some(status(Running, true))), 0);
        assert_eq!(
            leader.hears(at(1020), Some(status(Failed, false))),
            1,
            "a new state is not delayed"
        );
        assert_eq!(leader.hears(at(9000), None), 0, "the delayed report is outdated");
        assert_eq!(
            leader.hears(at(9010), Some(status(Failed, true))),
            1,
            "the last record is old enough"
        );
    }

    #[test]
    fn reports_of_tasks_on_other_nodes_are_passed_on_at_once() {
        let (mut leader, now) = (Leader::new(), Instant::now());
        assert_eq!(leader.hears(now, Some(status(Running, true))), 1);
        assert_eq!(leader.hears(now, Some(status(Running, false))), 0, "the report is delayed");
        let (liar, task) = (NodeId::from_raw(2), TaskId::from_raw(1));
        for lie in [status(Running, true), status(Failed, false)] {
            let lies = vec![StatusReport { task, status: lie }];
            let admitted = leader.debounce.admit(&leader.view, now, [(liar, lies.clone())].into());
            assert_eq!(admitted, Reports::from([(liar, lies)]));
        }
        assert_eq!(leader.hears(now + PAUSE, None), 1, "the delayed report is still recorded");
    }

    proptest! {
        #[test]
        fn the_last_report_is_recorded_and_few_before_it(
            words in prop::collection::vec((0u64..400, any::<bool>()), 1..100),
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().build().expect("builds");
            runtime.block_on(async {
                let (mut leader, began) = (Leader::new(), Instant::now());
                let (mut now, mut last) = (began, true);
                leader.hears(now, Some(status(Running, true)));
                for (pause, ready) in words {
                    let until = now + Duration::from_millis(pause);
                    while let Some(next) = leader.debounce.next().filter(|next| *next <= until) {
                        leader.hears(next, None);
                    }
                    now = until;
                    last = ready;
                    leader.hears(now, Some(status(Running, ready)));
                }
                let seconds = (now - began).as_secs();
                assert!(leader.records as u64 <= seconds + 2, "{} records in {seconds} s", leader.records);
                if let Some(next) = leader.debounce.next() {
                    leader.hears(next, None);
                }
                assert_eq!(leader.recorded().is_ready(), last);
            });
        }
    }
}
