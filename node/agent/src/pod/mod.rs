//! Runs the containers of a pod in its sandbox, and reports the pod's status. See docs/design/pods.md.
//!
//! The task's actor has started the sandbox like any other task. Nothing here needs a leader.

mod container;
mod launch;
mod probes;
mod report;
mod requests;
mod rules;
mod shared;

use std::time::Duration;

use futures::future::OptionFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use swarm_model::container_status::{CONTAINERS_MAX, ContainerStatus};
use swarm_model::task::TaskStatus;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_runtime::PodRecord;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use self::rules::Policy;
use self::shared::{Member, Pod, Stage};
use crate::container::Order;
use crate::inputs::collector::is_collector;
use crate::probe::Origin;
use crate::task::TaskActor;

/// The pause before an unreadable record of a sandbox is read again.
const RETRY: Duration = Duration::from_secs(1);

impl TaskActor {
    /// Runs the pod until it has ended or lost its sandbox.
    pub(crate) async fn keep_pod(&self, order: &Order, origin: Origin) -> TaskStatus {
        let task = self.launch.task;
        let live = async {
            loop {
                match self.runtime.pod(task).await {
                    Ok(sandbox) => return self.run_pod(order, sandbox, origin).await,
                    Err(_) if self.wanted() >= DesiredState::Shutdown => {
                        return self.status(ObservedState::Shutdown, "stopped");
                    }
                    Err(error) => {
                        tracing::warn!(task_id = %task, %error, "cannot read the record of a pod")
                    }
                }
                sleep(RETRY).await;
            }
        };
        let (node, collector) =
            (self.renewer.node, self.inputs.as_ref().filter(|_| is_collector(order)));
        let end = tokio::select! {
            biased;
            _exit = self.runtime.wait(task) => None,
            end = live => Some(end),
            Some(never) = OptionFuture::from(collector.map(|it| it.show_logs().boxed())) => match never {},
        };
        OptionFuture::from(collector.map(|it| it.hide_logs(node).boxed())).await;
        let Some(end) = end else { return self.sandbox_lost() };
        self.kill(task).await;
        end
    }

    async fn run_pod(&self, order: &Order, mut sandbox: PodRecord, origin: Origin) -> TaskStatus {
        let record = self.renewer.records.borrow().clone();
        let known = self.views.peek().tasks.get(&self.launch.task).cloned();
        let mut statuses = std::mem::take(&mut sandbox.statuses);
        if let Some(known) = known.as_ref().filter(|_| statuses.is_empty()) {
            statuses.clone_from(&known.status.containers);
        }
        // The attempts that earlier tasks of the slot have used.
        let mut earlier = known.as_ref().map(|it| it.restart).unwrap_or_default();
        earlier.attempts = earlier.attempts.saturating_sub(rules::restarts(&statuses));
        let of_task = crate::restart::policy(&self.views.peek(), &record);
        let own = order.spec.pod.as_ref().and_then(|it| it.restart);
        let policy = Policy {
            condition: own.unwrap_or(of_task.condition),
            delay: of_task.delay_ms.filter(|_| own.is_none()).map(Duration::from_millis),
            restarts_max: of_task.max_attempts.map(|most| most.saturating_sub(earlier.attempts)),
        };
        if origin == Origin::Started {
            policy.begin_again(&mut statuses, self.clock.now());
        }
        let pod = Pod {
            actor: self,
            order,
            sandbox,
            policy,
            statuses: watch::Sender::new(statuses),
            stored: watch::Sender::default(),
            stage: watch::Sender::new(Stage::Runs),
            pid: 0.into(),
        };
        let end = tokio::select! {
            biased;
            (end, ()) = futures::future::join(pod.await_end(), pod.keep_containers()) => end,
            never = pod.report(earlier) => match never {},
        };
        pod.with_containers(TaskStatus { since: self.clock.now(), ..end }, earlier)
    }
}

impl Pod<'_> {
    /// Runs all containers, including those that are added later, until the pod has stopped.
    async fn keep_containers(&self) {
        let (mut records, mut members, mut count) =
            (self.actor.renewer.records.clone(), FuturesUnordered::new(), 0);
        loop {
            let record = records.borrow_and_update().clone();
            for (position, spec) in (0..CONTAINERS_MAX).zip(record.containers()).skip(count) {
                let new = ContainerStatus::new(spec.name.to_string(), spec.lifecycle.role);
                self.statuses.send_modify(|all| all.extend((all.len() == count).then_some(new)));
                let id = record.assignment.task.container(position);
                members.push(Member { pod: self, position: count, id, spec }.keep().boxed());
                count += 1;
            }
            let have_ended = async {
                while members.next().await.is_some() {}
                self.stopping().await;
            };
            tokio::select! {
                biased;
                () = have_ended => return,
                Ok(()) = records.changed() => {}
            }
        }
    }

    /// Waits for a reason to end the pod, and tells the containers to stop. Returns the result of the pod.
    async fn await_end(&self) -> TaskStatus {
        let (actor, mut desired) = (self.actor, self.actor.desired.clone());
        let is_unwanted =
            async { desired.wait_for(|it| *it >= DesiredState::Shutdown).await.is_ok() };
        let excess = OptionFuture::from(actor.inputs.as_ref().map(|it| it.keep().boxed()));
        let has_result = |all: &[ContainerStatus]| self.policy.decisive(all).is_some();
        let end = tokio::select! {
            biased;
            true = is_unwanted => actor.status(ObservedState::Shutdown, "stopped"),
            () = self.until(&has_result) => self.result(),
            Some(error) = excess => TaskStatus { error, ..actor.status(ObservedState::Failed, "evicted") },
        };
        if rules::unready(&self.statuses.borrow()).is_none() && !self.grace(None).is_zero() {
            self.stage.send_replace(Stage::Drains);
            timeout(actor.drain_delay, self.until(&|all| !all.iter().any(rules::is_alive)))
                .await
                .ok();
        }
        self.stage.send_replace(Stage::Stops(Instant::now()));
        end
    }
}
