//! What the agent stores and reports when the run of a task has ended.

use swarm_model::anchor::{Anchor, anchor};
use swarm_model::assignment::Assignment;
use swarm_model::id::TaskId;
use swarm_model::task::TaskStatus;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::view::View;
use swarm_state::store::{self, AgentWrite};

use crate::beginning::Beginning;
use crate::task::End;
use crate::{Agent, Life, restart};

/// The message of a task whose end is not reported yet.
const UNSTORED: &str = "it has ended, and the node cannot store that: its disk is full or broken";

impl Agent {
    /// Stores the results of ended runs, and only then reports them: a later daemon must not restart a task that
    /// the leader may have replaced. Then removes the tasks that are no longer assigned, and begins the next runs.
    pub(crate) async fn note_ended(&mut self, batch: Vec<(TaskId, End)>) {
        let (mut writes, mut reports) = (Vec::new(), Vec::new());
        let (mut forgotten, mut again) = (Vec::new(), Vec::new());
        for (task, end) in batch {
            let Some(entry) = self.entries.get_mut(&task) else { continue };
            entry.life = Life::Ended;
            match end {
                _ if entry.forgotten => forgotten.push(task),
                End::PortTaken => {
                    entry.life = Life::Held(Beginning::Moved);
                    again.push(task);
                }
                End::Restart(end, restarts) => {
                    let now = self.options.clock.now();
                    let delay = restart::rest_of_delay(&restarts, now);
                    let Assignment { service_name: service, slot, .. } = &entry.record.assignment;
                    tracing::warn!(
                        task_id = %task, service, %slot, error = end.error, restarts = restarts.count, ?delay,
                        "the task has ended: restarting it in place"
                    );
                    entry.life = Life::Held(Beginning::restart(&restarts, delay));
                    entry.record.restarts = Some(restarts);
                    writes.push(AgentWrite::Put(task, entry.record.encode()));
                    again.push(task);
                    let status = TaskStatus::new(ObservedState::Preparing, end.since, "restarting");
                    self.announce_restart(
                        task,
                        restarts,
                        TaskStatus { error: end.error, ..status },
                    );
                }
                End::Over(status) | End::Moves(status) => {
                    entry.record.ended = Some(status);
                    writes.push(AgentWrite::Put(task, entry.record.encode()));
                    reports.push(task);
                }
            }
        }
        let failure = self.write(writes).await.err();
        self.report_ends(reports, failure.as_ref());
        self.clear(forgotten).await;
        for task in again {
            self.release(Some(task)).await;
        }
    }

    /// Reports the ends of those `tasks` that have ended. `failure` says why their records are not stored.
    ///
    /// A later daemon would restart a task without a stored end. So the end of a task that must not run twice is
    /// reported only once it is stored. Until then, the task keeps its slot, and does not count as running.
    pub(crate) fn report_ends(
        &self,
        tasks: impl IntoIterator<Item = TaskId>,
        failure: Option<&store::Error>,
    ) {
        let (board, view) = (&self.options.board, self.options.views.peek());
        for task in tasks {
            let Some(record) = self.entries.get(&task).map(|entry| &entry.record) else { continue };
            let Some(end) = record.ended.clone() else { continue };
            let waits = match failure {
                None => false,
                // Its volumes can be deleted only after the task, and that is the way out of a full disk.
                Some(store::Error::DiskFull { .. })
                    if record.assignment.desired == DesiredState::Remove =>
                {
                    false
                }
                Some(_) => must_run_once(&view, task),
            };
            if waits {
                let state = board.status(task).map_or(ObservedState::Preparing, |it| it.state);
                board.post(task, TaskStatus { state, message: UNSTORED.to_owned(), ..end });
            } else {
                board.post(task, end);
            }
        }
    }
}

/// Whether the task `id` must not run beside its replacement. That is assumed if the replica lacks the task.
fn must_run_once(view: &View, id: TaskId) -> bool {
    let Some(task) = view.tasks.get(&id) else { return true };
    let Some(service) = view.services.get(&task.service) else { return true };
    match anchor(view, service, task) {
        Some(Anchor::Data(_) | Anchor::Identity | Anchor::Delay(_)) => true,
        Some(Anchor::Node) | None => false,
    }
}
