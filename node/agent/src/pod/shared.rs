//! What the containers of one running pod share in the agent.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use swarm_model::companion::CompanionSpec;
use swarm_model::container_status::ContainerStatus;
use swarm_model::id::TaskId;
use swarm_runtime::PodRecord;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::rules::Policy;
use crate::container::Order;
use crate::record::Record;
use crate::task::TaskActor;

/// A pod whose sandbox runs.
pub(super) struct Pod<'a> {
    pub(super) actor: &'a TaskActor,
    pub(super) order: &'a Order,
    pub(super) sandbox: PodRecord,
    pub(super) policy: Policy,
    pub(super) statuses: watch::Sender<Vec<ContainerStatus>>,
    /// The statuses as the next daemon would find them.
    pub(super) stored: watch::Sender<Vec<ContainerStatus>>,
    pub(super) stage: watch::Sender<Stage>,
    /// The process of the first container, or 0.
    pub(super) pid: AtomicU32,
}

/// How far a pod is from its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Runs,
    /// It gets no new traffic.
    Drains,
    /// Its containers have been stopping since this time.
    Stops(Instant),
}

/// One container of a pod.
pub(super) struct Member<'a> {
    pub(super) pod: &'a Pod<'a>,
    pub(super) position: usize,
    /// The id under which the runtime knows the container.
    pub(super) id: TaskId,
    pub(super) spec: CompanionSpec,
}

impl Pod<'_> {
    /// The newest record of the task.
    pub(super) fn record(&self) -> Arc<Record> {
        self.actor.renewer.records.borrow().clone()
    }

    /// The policy for a run that ends now. An update that can fail judges its new tasks by their ends, so their
    /// containers do not restart while a leader is there to react.
    pub(super) async fn current_policy(&self) -> Policy {
        let view = self.actor.views.peek();
        let is_on_trial = view.tasks.get(&self.actor.launch.task).is_some_and(|task| {
            let service = view
                .services
                .get(&task.service)
                .filter(|it| it.is_rolling() && it.spec.rollout.is_none());
            task.template.pod().is_some_and(|it| it.restart.is_none())
                && service
                    .and_then(|it| it.update.as_ref())
                    .is_some_and(|it| task.update == Some(it.id))
        });
        match is_on_trial && self.actor.leader.answers().await {
            true => Policy { restarts_max: Some(0), ..self.policy },
            false => self.policy,
        }
    }

    /// Waits until the statuses meet a condition.
    pub(super) async fn until(&self, holds: &(dyn Fn(&[ContainerStatus]) -> bool + Sync)) {
        self.statuses.subscribe().wait_for(|all| holds(all)).await.ok();
    }

    /// Waits until the containers have to stop, and returns since when.
    pub(super) async fn stopping(&self) -> Instant {
        let mut stages = self.stage.subscribe();
        loop {
            if let Stage::Stops(since) = *stages.borrow_and_update() {
                return since;
            }
            stages.changed().await.ok();
        }
    }

    /// The grace period: the one of a request to stop, or else `usual`, or else the template's.
    pub(super) fn grace(&self, usual: Option<u64>) -> Duration {
        let assignment = &self.record().assignment;
        let asked = assignment.amendment.as_ref().and_then(|it| it.stop_grace_ms);
        let grace =
            Duration::from_millis(asked.or(usual).unwrap_or(assignment.template.stop_grace_ms));
        self.actor.board.stop_of(assignment.task).grace.unwrap_or(grace)
    }

    /// Waits for the end of the grace period, which may change in the meantime.
    pub(super) async fn overdue(&self, since: Instant, usual: Option<u64>) {
        let mut records = self.actor.renewer.records.clone();
        loop {
            tokio::select! {
                () = sleep_until(since + self.grace(usual)) => return,
                Ok(()) = records.changed() => {}
            }
        }
    }
}

impl Member<'_> {
    pub(super) fn status(&self) -> ContainerStatus {
        self.pod.statuses.borrow()[self.position].clone()
    }

    /// The image that replaces the template's.
    pub(super) fn new_image(&self) -> Option<String> {
        self.pod.record().new_images().remove(self.spec.name.as_str())
    }

    /// Waits until [`Self::new_image`] differs from `known`.
    pub(super) async fn image_changes(&self, known: Option<String>) {
        let mut records = self.pod.actor.renewer.records.clone();
        while self.new_image() == known {
            if records.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    pub(super) fn update(&self, change: &dyn Fn(&mut ContainerStatus)) {
        self.pod.statuses.send_if_modified(|all| {
            let before = all[self.position].clone();
            change(&mut all[self.position]);
            before != all[self.position]
        });
    }

    /// Waits until the container's status is stored.
    pub(super) async fn store(&self) {
        let own = self.status();
        self.pod.stored.subscribe().wait_for(|all| all.get(self.position) == Some(&own)).await.ok();
    }
}
