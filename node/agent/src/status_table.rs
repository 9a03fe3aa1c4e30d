//! Holds the newest status of each task on this node, and tracks which statuses the leader does not have yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};

use swarm_model::command::StatusReport;
use swarm_model::container_status::ContainerStatus;
use swarm_model::id::TaskId;
use swarm_model::port::Port;
use swarm_model::runtime::Stop;
use swarm_model::task::{Restarts, Task, TaskStatus};
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::view::View;
use tokio::sync::{Notify, watch};

/// Limits the texts of container statuses in one report, so that the report fits into a message.
const CONTAINER_BYTES: usize = 256 << 10;

/// Publishes statuses by gossip, so that they are known even if the leader cannot be reached.
pub trait PublishStatus: std::fmt::Debug + Send + Sync {
    /// Publishes a task's newest status.
    fn publish(&self, task: TaskId, status: &TaskStatus);
    /// Removes the status of a task.
    fn retract(&self, task: TaskId);
    /// The form of `status` that all members of the cluster can read.
    fn readable(&self, status: TaskStatus) -> TaskStatus {
        status
    }
}

/// The newest status of each task on this node. The state of a task never goes back.
#[derive(Debug)]
pub struct StatusTable {
    inner: Mutex<Inner>,
    news: Notify,
    posts: watch::Sender<()>,
    gossip: Arc<dyn PublishStatus>,
}

#[derive(Debug, Default)]
struct Inner {
    newest: BTreeMap<TaskId, TaskStatus>,
    unreported: BTreeSet<TaskId>,
    /// The ports that this node chose for each task. They are included in the task's statuses.
    ports: BTreeMap<TaskId, Vec<Port>>,
    stops: BTreeMap<TaskId, Stop>,
    /// The tasks that are not in their first run, each with the state that an earlier run has reached.
    restarts: BTreeMap<TaskId, (Restarts, ObservedState)>,
}

/// How soon unreported statuses must be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Urgency {
    /// There are no unreported statuses.
    Idle,
    /// All unreported states are intermediate, so newer states are likely to follow shortly.
    Soon,
    /// A task is running or has ended: report it at once.
    Now,
}

impl StatusTable {
    /// An empty table.
    pub fn new(gossip: Arc<dyn PublishStatus>) -> Self {
        Self { inner: Mutex::default(), news: Notify::new(), posts: watch::Sender::new(()), gossip }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the ports that this node chose for `task` to its next statuses.
    pub fn publish_ports(&self, task: TaskId, ports: Vec<Port>) {
        self.lock().ports.insert(task, ports);
    }

    /// Adds `restarts` to the next statuses of `task`. From now on, a status with an earlier state than `reached`
    /// or the recorded state describes a pending restart. Such a status is recorded with the later state.
    pub fn publish_restarts(&self, task: TaskId, restarts: Restarts, reached: ObservedState) {
        self.lock().restarts.insert(task, (restarts, reached));
    }

    /// Posts that `task` waits. A restored cluster assigns tasks that have ended since its backup, and would
    /// ignore an earlier state than the one in `view`.
    pub(crate) fn post_wait(&self, task: TaskId, status: TaskStatus, view: &View) {
        if view.tasks.get(&task).is_some_and(|it| it.status.state == ObservedState::Running) {
            self.lock().restarts.entry(task).or_default().1 = ObservedState::Running;
        }
        self.post(task, status);
    }

    /// Sets how `task` is stopped when the leader requests its shutdown. The setting is only kept in memory.
    pub fn set_stop(&self, task: TaskId, stop: Stop) {
        let mut inner = self.lock();
        if inner.newest.contains_key(&task) {
            inner.stops.insert(task, stop);
        }
    }

    /// How a user wants `task` to be stopped.
    pub fn stop_of(&self, task: TaskId) -> Stop {
        self.lock().stops.get(&task).copied().unwrap_or_default()
    }

    /// Records a task's status. The status is ignored if its state is earlier than the recorded one, or if the
    /// recorded state is final.
    pub fn post(&self, task: TaskId, status: TaskStatus) {
        let mut status = status.shortened();
        {
            let mut inner = self.lock();
            status.ports = inner.ports.get(&task).cloned().unwrap_or_default();
            if let Some(&(restarts, reached)) = inner.restarts.get(&task) {
                let pending = status.state < ObservedState::Running;
                let recorded = inner.newest.get(&task).map_or(reached, |old| old.state);
                status.state = status.state.max(reached).max(recorded);
                let is_news = pending || restarts.count > 0;
                if status.containers.is_empty() {
                    status.restarts = is_news.then_some(Restarts { pending, ..restarts });
                }
            }
            let newer = inner.newest.get(&task).is_none_or(|old| {
                !old.state.is_terminal() && status.state >= old.state && *old != status
            });
            if !newer {
                return;
            }
            self.gossip.publish(task, &self.gossip.readable(status.clone()));
            inner.newest.insert(task, status);
            inner.unreported.insert(task);
        }
        self.news.notify_one();
        self.posts.send_replace(());
    }

    /// Removes a task.
    pub fn forget(&self, task: TaskId) {
        let mut inner = self.lock();
        inner.newest.remove(&task);
        inner.unreported.remove(&task);
        inner.ports.remove(&task);
        inner.stops.remove(&task);
        inner.restarts.remove(&task);
        self.gossip.retract(task);
    }

    /// The newest status of a task.
    pub fn status(&self, task: TaskId) -> Option<TaskStatus> {
        self.lock().newest.get(&task).cloned()
    }

    /// `view` with the statuses that the cluster has not recorded yet.
    pub fn overlay(&self, view: &Arc<View>) -> Arc<View> {
        let mut seen = view.clone();
        for (id, status) in &self.lock().newest {
            let Some(task) = view.tasks.get(id) else { continue };
            let recorded = &task.status;
            if recorded.state <= status.state && !recorded.state.is_terminal() && recorded != status
            {
                let mut task = Task::clone(task);
                if status.state >= ObservedState::Starting {
                    // This node may have ended a restart delay itself.
                    task.desired = task.desired.max(DesiredState::Running);
                }
                task.observe(status.clone());
                Arc::make_mut(&mut seen).put_task(task);
            }
        }
        seen
    }

    /// A receiver that is notified of each recorded status.
    pub fn posts(&self) -> watch::Receiver<()> {
        self.posts.subscribe()
    }

    /// Marks all statuses as unreported, for a new leader.
    pub fn report_all(&self) {
        let mut inner = self.lock();
        inner.unreported = inner.newest.keys().copied().collect();
        drop(inner);
        self.news.notify_one();
    }

    /// The urgency of the unreported statuses.
    pub fn urgency(&self) -> Urgency {
        let inner = self.lock();
        let urgent = inner
            .unreported
            .iter()
            .filter_map(|task| inner.newest.get(task))
            .any(|status| status.state >= ObservedState::Running);
        match (urgent, inner.unreported.is_empty()) {
            (true, _) => Urgency::Now,
            (false, false) => Urgency::Soon,
            (false, true) => Urgency::Idle,
        }
    }

    /// Takes up to `most` unreported statuses.
    pub fn take(&self, most: usize) -> Vec<StatusReport> {
        let mut inner = self.lock();
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while taken.len() < most
            && bytes < CONTAINER_BYTES
            && let Some(task) = inner.unreported.pop_first()
        {
            if let Some(status) = inner.newest.get(&task) {
                bytes += status.containers.iter().map(ContainerStatus::weight).sum::<usize>();
                taken.push(StatusReport { task, status: self.gossip.readable(status.clone()) });
            }
        }
        taken
    }

    /// Waits until a status is recorded.
    ///
    /// # Cancel safety
    /// Safe.
    pub async fn changed(&self) {
        self.news.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::units::Timestamp;

    #[derive(Debug)]
    struct Nobody;

    impl PublishStatus for Nobody {
        fn publish(&self, _: TaskId, _: &TaskStatus) {}
        fn retract(&self, _: TaskId) {}
    }

    fn status(state: ObservedState) -> TaskStatus {
        TaskStatus::new(state, Timestamp::default(), "")
    }

    #[test]
    fn the_newest_status_is_sent_once() {
        let (board, task) = (StatusTable::new(Arc::new(Nobody)), TaskId::from_raw(1));
        board.post(task, status(ObservedState::Accepted));
        assert_eq!(board.urgency(), Urgency::Soon);
        board.post(task, status(ObservedState::Running));
        board.post(task, status(ObservedState::Preparing));
        assert_eq!(board.urgency(), Urgency::Now);
        let told = board.take(10);
        assert_eq!(told.len(), 1);
        assert_eq!(told[0].status.state, ObservedState::Running);
        assert_eq!((board.take(10).len(), board.urgency()), (0, Urgency::Idle));
        board.report_all();
        assert_eq!(board.take(10).len(), 1);
    }

    #[test]
    fn a_final_state_is_never_replaced() {
        let (board, task) = (StatusTable::new(Arc::new(Nobody)), TaskId::from_raw(1));
        board.post(task, status(ObservedState::Failed));
        board.post(task, status(ObservedState::Orphaned));
        assert_eq!(board.status(task).map(|s| s.state), Some(ObservedState::Failed));
    }
}
