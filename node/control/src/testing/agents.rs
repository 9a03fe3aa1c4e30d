//! Simulated agents that follow their assignments.
//!
//! The name of a program determines its behaviour: `ok` runs, `fail` fails, `reject` cannot be started, `once`
//! completes, `flaky` runs and then fails, `slow` stays in the state Starting, and `stubborn` fails twice and then
//! completes.

use swarm_model::command::{Op, StatusReport};
use swarm_model::id::TaskId;
use swarm_model::node::Reachability;
use swarm_model::task::{ExitStatus, Task, TaskStatus};
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::units::Timestamp;

use super::{Cluster, program};

impl Cluster {
    pub(crate) fn report(&mut self, task: TaskId, state: ObservedState) {
        self.report_late(task, state, self.now);
    }

    /// Reports a state that began at an earlier time.
    pub(crate) fn report_late(&mut self, task: TaskId, state: ObservedState, then: Timestamp) {
        self.say(task, TaskStatus::new(state, then, "seen"));
    }

    /// Reports that the task has failed with `error`.
    pub(crate) fn fail(&mut self, task: TaskId, error: &str) {
        let status = TaskStatus::new(ObservedState::Failed, self.now, "");
        self.say(task, TaskStatus { error: error.to_owned(), ..status });
    }

    /// Reports that the task's program has failed, and that its post hook is running.
    pub(crate) fn report_hook(&mut self, task: TaskId) {
        let exit = Some(ExitStatus { code: Some(1), ..ExitStatus::default() });
        let status = TaskStatus::new(ObservedState::Running, self.now, "its hook runs");
        self.say(task, TaskStatus { exit, ..status });
    }

    /// Reports this status.
    pub(crate) fn say(&mut self, task: TaskId, status: TaskStatus) {
        let Some(node) = self.view().tasks.get(&task).and_then(|task| task.node) else { return };
        let reports = vec![StatusReport { task, status }];
        self.apply(Op::ReportStatus { node, reports }).expect("reports are never rejected");
    }

    /// Every agent reports the next state of each of its tasks. Returns false if there was nothing to report.
    pub(crate) fn agents(&mut self) -> bool {
        self.agents_where(&|_| true)
    }

    /// Like [`Self::agents`], but reports only the tasks that pass the filter `will`.
    pub(crate) fn agents_where(&mut self, will: &dyn Fn(&Task) -> bool) -> bool {
        let view = self.view();
        let mut seen = Vec::new();
        for (id, node) in &view.nodes {
            if node.status.reachability == Reachability::Ready {
                seen.extend(view.tasks_on(*id).filter(|task| will(task)).filter_map(|task| {
                    let next = behave(task)?;
                    Some((task.id, next))
                }));
            }
        }
        let worked = !seen.is_empty();
        for (task, state) in seen {
            self.report(task, state);
        }
        worked
    }
}

/// The next state of `task` on a node that follows its assignments.
fn behave(task: &Task) -> Option<ObservedState> {
    let state = task.status.state;
    if state.is_terminal() {
        return None;
    }
    match task.desired {
        DesiredState::Ready => (state < ObservedState::Ready).then_some(ObservedState::Ready),
        DesiredState::Running if state < ObservedState::Running => Some(match program(task) {
            "fail" => ObservedState::Failed,
            "stubborn" if task.restart.attempts < 2 => ObservedState::Failed,
            "reject" => ObservedState::Rejected,
            "slow" if state == ObservedState::Starting => return None,
            "slow" => ObservedState::Starting,
            _runs => ObservedState::Running,
        }),
        DesiredState::Running => match program(task) {
            "once" | "stubborn" => Some(ObservedState::Complete),
            "flaky" => Some(ObservedState::Failed),
            _runs => None,
        },
        DesiredState::Shutdown | DesiredState::Remove => Some(ObservedState::Shutdown),
    }
}
