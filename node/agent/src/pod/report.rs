//! Derives the status of a pod's task from the statuses of its containers, and posts and stores them.

use std::convert::Infallible;
use std::sync::atomic::Ordering;

use swarm_model::container_status::{ContainerEnd, ContainerPhase, ContainerStatus, WaitReason};
use swarm_model::pod::ContainerRole;
use swarm_model::probe::{Health, HealthState};
use swarm_model::resources::Limits;
use swarm_model::restart::RestartRecord;
use swarm_model::task::{ExitStatus, Restarts, TaskStatus};
use swarm_model::task_state::ObservedState;
use swarm_runtime::Exit;

use super::rules;
use super::shared::{Pod, Stage};

impl Pod<'_> {
    /// Posts and stores every change. `earlier` has the restarts of the slot before this task.
    pub(super) async fn report(&self, earlier: RestartRecord) -> Infallible {
        let (actor, task) = (self.actor, self.actor.launch.task);
        let (mut statuses, mut stages) = (self.statuses.subscribe(), self.stage.subscribe());
        let recorded = actor.views.peek().tasks.get(&task).map(|it| it.status.clone());
        let mut reached = match recorded.filter(|it| it.state == ObservedState::Running) {
            Some(status) => (status.state, status.since),
            None => (ObservedState::Starting, actor.clock.now()),
        };
        loop {
            let all = statuses.borrow_and_update().clone();
            let unready = rules::unready(&all);
            let has_begun = |it: &ContainerStatus| {
                it.role != ContainerRole::Main || it.started || it.end().is_some()
            };
            if reached.0 < ObservedState::Running
                && (unready.is_none() || !actor.probes.wait_for_ready && all.iter().all(has_begun))
            {
                reached = (ObservedState::Running, actor.clock.now());
            }
            let ready = unready.is_none() && *stages.borrow_and_update() == Stage::Runs;
            let message = unready.map(obstacle).unwrap_or_default();
            let crashed =
                all.iter().find(|it| it.state == ContainerPhase::Waiting(WaitReason::BackOff));
            let status = TaskStatus {
                pid: Some(self.pid.load(Ordering::Relaxed)).filter(|pid| *pid != 0),
                error: crashed
                    .and_then(|it| Some(failure(it, it.last.as_ref()?)))
                    .unwrap_or_default(),
                health: Some(Health { status: HealthState::None, ready, message: message.clone() }),
                ..TaskStatus::new(
                    reached.0,
                    reached.1,
                    if message.is_empty() { "started" } else { &message },
                )
            };
            actor.board.post(task, self.with_containers(status, earlier));
            actor.runtime.store_statuses(task, all.clone()).await;
            self.stored.send_replace(all);
            tokio::select! {
                _ = statuses.changed() => {}
                _ = stages.changed() => {}
            }
        }
    }

    /// Adds the containers and their restarts to a status of the task.
    pub(super) fn with_containers(&self, status: TaskStatus, earlier: RestartRecord) -> TaskStatus {
        let (containers, is_over) = (self.statuses.borrow().clone(), status.state.is_terminal());
        let count = rules::restarts(&containers);
        let is_down = !containers.iter().any(|it| it.role == ContainerRole::Main && it.runs());
        let newest = containers
            .iter()
            .filter_map(|it| Some((it, it.last.as_ref()?)))
            .max_by_key(|it| it.1.ended_at);
        let restarts = newest.map(|(own, last)| Restarts {
            count,
            pending: is_down && !is_over,
            record: RestartRecord { attempts: earlier.attempts.saturating_add(count), ..earlier },
            last_exit: last.exit,
            ended_at: last.ended_at,
            not_before: last.ended_at.after(self.policy.rest_of_delay(own, last.ended_at)),
        });
        let of_first = containers.first().and_then(|it| it.end()?.exit);
        let exit = status.exit.or(of_first.filter(|_| status.state == ObservedState::Shutdown));
        TaskStatus { exit, restarts, containers, ..status }
    }

    /// The status of a pod that has ended by itself.
    pub(super) fn result(&self) -> TaskStatus {
        let (all, mut status) =
            (self.statuses.borrow(), self.actor.status(ObservedState::Complete, "ended by itself"));
        if let Some((own, end)) = self.policy.decisive(&all).and_then(|it| Some((it, it.end()?))) {
            status.exit = end.exit;
            if !end.is_success() {
                (status.state, status.error) = (ObservedState::Failed, failure(own, end));
            }
        }
        status
    }
}

/// Why a container is not ready.
fn obstacle(own: &ContainerStatus) -> String {
    let state = match own.state {
        ContainerPhase::Waiting(WaitReason::Turn | WaitReason::Creating) => "is starting",
        ContainerPhase::Waiting(WaitReason::Image | WaitReason::Files | WaitReason::Config) => {
            "cannot start"
        }
        ContainerPhase::Waiting(WaitReason::BackOff) => "waits for its restart",
        ContainerPhase::Running(_) if own.role == ContainerRole::Init => "runs first",
        ContainerPhase::Running(_) => "is not ready",
        ContainerPhase::Ended(_) => "has ended",
    };
    let separator = if own.message.is_empty() { "" } else { ": " };
    format!("container {} {state}{separator}{}", own.name, own.message)
}

/// How a run of a container has ended, for people.
fn failure(own: &ContainerStatus, end: &ContainerEnd) -> String {
    let how = match end.exit {
        None => return format!("container {}: {}", own.name, end.message),
        Some(ExitStatus { oom_killed: true, .. }) => Some("out of memory".to_owned()),
        Some(ExitStatus { code, signal, .. }) => {
            Exit { code, signal, ..Exit::lost(end.ended_at) }.describe(&Limits::default())
        }
    };
    format!("{} in container {}", how.as_deref().unwrap_or("exit code 0"), own.name)
}
