//! Publishes by gossip the task states that the leader has not recorded in time.
//!
//! Gossip is the detour for a node whose session is broken. Each value reaches every node, so a state that the
//! session delivers is never published.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use swarm_agent::status_table::PublishStatus;
use swarm_model::id::{NodeId, TaskId};
use swarm_model::task::TaskStatus;
use swarm_net::frame;
use swarm_net::gossip::{Gossip, StatusKey};
use swarm_net::views::Views;
use swarm_raft::pacing;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::core::Core;
use crate::dispatch;

/// The time for a status to come back through the log of a small cluster.
const PATIENCE: Duration = Duration::from_millis(500);
/// A large cluster gets this many of its pauses in addition, because gossip would add to its overload.
const PAUSES: u32 = 100;

/// The statuses of this node's tasks, on their way to gossip.
#[derive(Debug)]
pub(crate) struct StatusGossip {
    gossip: Gossip,
    node: NodeId,
    views: Views,
    waiting: Mutex<BTreeMap<TaskId, (Instant, TaskStatus)>>,
    news: Notify,
}

impl StatusGossip {
    /// Runs until the node stops. Has no timer while no status waits.
    pub(crate) fn start(core: &Core) -> Arc<Self> {
        let this = Arc::new(Self {
            gossip: core.gossip.clone(),
            node: core.id,
            views: core.consensus.views(),
            waiting: Mutex::default(),
            news: Notify::new(),
        });
        let (running, cancel) = (this.clone(), core.tasks.token());
        core.tasks.spawn("status gossip", async move {
            cancel.run_until_cancelled(running.run()).await;
        });
        this
    }

    fn waiting(&self) -> MutexGuard<'_, BTreeMap<TaskId, (Instant, TaskStatus)>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn run(&self) {
        loop {
            self.news.notified().await;
            while self.publish_overdue() {
                sleep(PATIENCE).await;
            }
        }
    }

    /// Returns whether statuses still wait.
    fn publish_overdue(&self) -> bool {
        let view = self.views.peek();
        let patience = PATIENCE + pacing::pause(&view) * PAUSES;
        let mut waiting = self.waiting();
        waiting.retain(|task, (since, status)| {
            let key = StatusKey::Task(*task);
            let recorded = view.tasks.get(task).is_some_and(|it| it.status.state >= status.state);
            if recorded || view.nodes.is_metered(self.node) {
                self.gossip.retract(key);
            } else if since.elapsed() < patience {
                return true;
            } else if let Err(error) = self.gossip.publish(key, frame::encode(&*status)) {
                tracing::debug!(task_id = %task, %error, "cannot publish a task's status by gossip");
            }
            false
        });
        !waiting.is_empty()
    }
}

impl PublishStatus for StatusGossip {
    fn publish(&self, task: TaskId, status: &TaskStatus) {
        let mut waiting = self.waiting();
        let same = waiting.get(&task).filter(|(_, old)| old.state == status.state);
        let since = same.map_or_else(Instant::now, |(since, _)| *since);
        waiting.insert(task, (since, status.clone()));
        self.news.notify_one();
    }

    fn retract(&self, task: TaskId) {
        self.waiting().remove(&task);
        self.gossip.retract(StatusKey::Task(task));
    }

    fn readable(&self, status: TaskStatus) -> TaskStatus {
        dispatch::wire::readable(&self.views.peek(), self.node, status)
    }
}
