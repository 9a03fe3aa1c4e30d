//! The life of one container of a pod: waits for its turn, starts it, stops it, and starts it again.
//!
//! The state `Creating` is stored after the previous run is cleared, and before the next one starts. So in the
//! states `Creating` and `Running`, a run that the next daemon finds is the current one.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use swarm_model::container_status::{ContainerEnd, ContainerPhase, ContainerStatus, WaitReason};
use swarm_model::pod::{ContainerRole, Lifecycle};
use swarm_model::runtime::Signal;
use swarm_model::task::ExitStatus;
use swarm_runtime::hindrance::{Awaited, Hindrance};
use swarm_runtime::{Failure, Started};
use tokio::time::{Instant, sleep};

use super::rules::{self, Cause};
use super::shared::Member;
use crate::container::Ready;
use crate::probe::Probes;

/// The time that a program has after its signal, even if its handler has used up the grace period.
const GRACE_MIN: Duration = Duration::from_secs(2);

/// The result of a start.
enum Start {
    /// The program runs, and has this stop signal. The lease keeps its image on the node.
    Runs(Started, Signal, Box<dyn Any + Send + Sync>),
    Failed(String),
    /// The pod stops.
    Unwanted,
}

impl Member<'_> {
    /// Runs the container until it has ended for good, or its pod has stopped.
    pub(super) async fn keep(self) {
        let mut adopted = self.adopt().boxed().await;
        while self.status().end().is_none() {
            let start = match adopted.take() {
                Some(start) => start,
                None => self.start().boxed().await,
            };
            let (end, cause) = match start {
                Start::Runs(started, signal, _lease) => self.attend(started, signal).boxed().await,
                Start::Failed(message) => {
                    let now = self.pod.actor.clock.now();
                    (
                        ContainerEnd { exit: None, started_at: now, ended_at: now, message },
                        Cause::Own,
                    )
                }
                Start::Unwanted => break,
            };
            let cause = if self.pod.actor.is_held() { Cause::Held } else { cause };
            let policy = self.pod.current_policy().await;
            self.update(&count_start);
            self.pod.statuses.send_modify(|all| policy.end_run(all, self.position, end, cause));
        }
        self.update(&|own| {
            if own.end().is_none() && !self.pod.actor.is_held() {
                own.state = own
                    .last
                    .take()
                    .map_or(ContainerPhase::Waiting(WaitReason::Turn), ContainerPhase::Ended);
            }
        });
        self.store().await;
    }

    /// Finds the run that an earlier daemon has started.
    async fn adopt(&self) -> Option<Start> {
        let status = Some(self.status()).filter(rules::is_alive)?;
        let started = match (self.pod.actor.runtime.started(self.id).await, status.state) {
            (Ok(started), _) => started,
            (Err(_unknown), ContainerPhase::Running(at)) => Started { pid: 0, at },
            (Err(_unknown), ContainerPhase::Waiting(_) | ContainerPhase::Ended(_)) => return None,
        };
        let mut plan = self.plan().ok()?;
        plan.order.spec.image = status.new_image.unwrap_or(plan.order.spec.image);
        let ready = plan.order.again(&plan.launch, &Probes::default()).await.ok();
        let usual = ready.as_ref().map_or(&plan.launch, |it| &it.launch).stop_signal;
        let signal = self.spec.lifecycle.stop_signal.unwrap_or(usual);
        Some(Start::Runs(started, signal, Box::new(ready.map(|it| it.lease))))
    }

    /// Waits until the container has to stop, and returns since when.
    async fn unwanted(&self) -> Instant {
        let since = self.pod.stopping().await;
        let has_run = |it: &ContainerStatus| it.runs() || it.last.is_some() || it.end().is_some();
        if self.spec.lifecycle.role == ContainerRole::Post
            && self.pod.statuses.borrow().first().is_some_and(has_run)
        {
            self.pod.until(&|all| rules::may_start(all, self.position)).await;
            sleep(Duration::from_millis(self.spec.lifecycle.timeout_ms.unwrap_or(0))).await;
        }
        since
    }

    async fn await_turn(&self) {
        let own = self.status();
        if own.role == ContainerRole::Post {
            self.pod.stopping().await;
        }
        if own.state == ContainerPhase::Waiting(WaitReason::Turn) {
            self.pod.until(&|all| rules::may_start(all, self.position)).await;
        } else {
            if own.new_image == self.new_image() {
                sleep(self.pod.policy.rest_of_delay(&own, self.pod.actor.clock.now())).await;
            }
            self.store().await;
        }
    }

    /// Starts the container when it is due. While something is missing, the container waits.
    async fn start(&self) -> Start {
        let (mut unwanted, mut pause, mut pauses) =
            (self.unwanted().boxed(), self.await_turn().boxed(), 0_u32);
        loop {
            let image = self.new_image();
            let provided = tokio::select! {
                biased;
                _since = &mut unwanted => return Start::Unwanted,
                () = self.image_changes(image.clone()) => {
                    (pause, pauses) = (self.await_turn().boxed(), 0);
                    continue;
                }
                provided = pause.then(|()| self.provide(image.clone())) => provided,
            };
            let is_provided = provided.is_ok();
            let started = match provided {
                Ok(ready) => self.create(ready, image).await,
                Err(hindrance) => Err(hindrance),
            };
            let (reason, why) = match started {
                Ok(start) => return start,
                Err(Hindrance::Waits(Awaited::Image, why)) => (WaitReason::Image, why),
                Err(Hindrance::Waits(_, why)) => (WaitReason::Files, why),
                Err(Hindrance::Rejects(why)) => (WaitReason::Config, why),
            };
            self.update(&|own| {
                (own.state, own.message) = (ContainerPhase::Waiting(reason), why.clone())
            });
            // Attempts that reach a registry or the runtime are costly.
            let is_costly = is_provided || reason == WaitReason::Image;
            pause =
                sleep(Awaited::Image.pause(if is_costly { pauses } else { (pauses / 8).min(3) }))
                    .boxed();
            pauses = pauses.saturating_add(1);
        }
    }

    async fn create(&self, ready: Ready, new_image: Option<String>) -> Result<Start, Hindrance> {
        let (runtime, launch) = (&self.pod.actor.runtime, Arc::new(ready.launch));
        let started = match runtime.reset(self.id).await {
            // The stored status was outdated.
            Err(Failure::StillRunning { .. }) => runtime.started(self.id).await,
            Err(failure) => return Err((&failure).into()),
            Ok(()) => {
                runtime.prepare(launch.clone()).await.map_err(|it| Hindrance::from(&it))?;
                let image =
                    launch.container.as_ref().and_then(|it| it.image.clone()).unwrap_or_default();
                self.update(&|own| {
                    (own.state, own.image_id) =
                        (ContainerPhase::Waiting(WaitReason::Creating), image.clone());
                    own.message.clear();
                    if own.new_image != new_image {
                        (own.new_image, own.streak) = (new_image.clone(), 0);
                    }
                });
                self.store().await;
                runtime.start(launch.clone()).await
            }
        };
        match started {
            Ok(started) => {
                if let Some(fresh) = ready.fresh {
                    fresh.settle().await;
                }
                Ok(Start::Runs(started, launch.stop_signal, ready.lease))
            }
            Err(failure) => match Hindrance::from(&failure) {
                Hindrance::Rejects(why) if !matches!(failure, Failure::Container { .. }) => {
                    self.pod.order.supply.suspect(
                        launch.container.iter().flat_map(|it| it.layers.clone()).collect(),
                    );
                    Ok(Start::Failed(why))
                }
                hindrance => Err(hindrance),
            },
        }
    }

    /// Watches a run until it has ended. Also returns what has ended it.
    async fn attend(&self, started: Started, signal: Signal) -> (ContainerEnd, Cause) {
        let (runtime, mut cause) = (&self.pod.actor.runtime, Cause::Own);
        let life = self.plan().map(|it| it.lifecycle).unwrap_or_default();
        self.show_pid(started.pid);
        let watch = async {
            if !self.status().runs() {
                if let Err(why) = self.handle(life.post_start.as_ref()).await {
                    return (format!("the handler after its start failed: {why}"), None);
                }
                self.update(&|own| {
                    count_start(own);
                    own.state = ContainerPhase::Running(started.at);
                });
            }
            self.probe(&life, started.at).await
        };
        let serves = matches!(life.role, ContainerRole::Main | ContainerRole::Sidecar);
        let stop = async {
            let (since, grace_ms) = tokio::select! {
                since = self.unwanted() => (since, None),
                (why, grace_ms) = watch => {
                    cause = Cause::Fault;
                    self.update(&|own| (own.ready, own.message) = (false, why.clone()));
                    (Instant::now(), grace_ms)
                }
                () = self.image_changes(self.status().new_image), if serves => {
                    cause = Cause::NewImage;
                    self.update(&|own| own.ready = false);
                    (Instant::now(), None)
                }
                never = self.renew() => match never {},
            };
            self.stop(&life, signal, (since, grace_ms), cause == Cause::Own).boxed().await;
            runtime.wait(self.id).await
        };
        let exit = tokio::select! {
            biased;
            exit = runtime.wait(self.id) => exit,
            exit = stop => exit,
        };
        self.show_pid(0);
        let message =
            runtime.last_message(self.id, life.message_from_log && !exit.is_success()).await;
        let status =
            ExitStatus { code: exit.code, signal: exit.signal, oom_killed: exit.oom_killed };
        (
            ContainerEnd { exit: Some(status), started_at: started.at, ended_at: exit.at, message },
            cause,
        )
    }

    fn show_pid(&self, pid: u32) {
        if self.position == 0 {
            self.pod.statuses.send_modify(|_all| self.pod.pid.store(pid, Ordering::Relaxed));
        }
    }

    /// Runs the handler, sends the signal, and kills the container at the end of the grace period.
    async fn stop(
        &self,
        life: &Lifecycle,
        signal: Signal,
        (since, grace_ms): (Instant, Option<u64>),
        with_pod: bool,
    ) {
        let prepare = async {
            if let Err(why) = self.handle(life.pre_stop.as_ref()).await {
                self.update(&|own| {
                    own.message = format!("the handler before its stop failed: {why}")
                });
            }
            self.pod.until(&|all| !with_pod || rules::may_stop(all, self.position)).await;
        };
        if !self.pod.grace(grace_ms).is_zero() {
            tokio::select! {
                () = prepare => {}
                () = self.pod.overdue(since, grace_ms) => {}
            }
            // A container that the signal does not reach is killed below.
            self.pod.actor.runtime.signal(self.id, signal).await.ok();
            tokio::join!(
                self.pod.overdue(since, grace_ms),
                sleep(GRACE_MIN.min(self.pod.grace(grace_ms)))
            );
        }
        self.pod.actor.kill(self.id).await;
    }
}

/// Counts a restart when its container leaves the state `Waiting`.
fn count_start(own: &mut ContainerStatus) {
    if !own.runs() && own.last.is_some() {
        (own.restarts, own.streak) = (own.restarts.saturating_add(1), own.streak.saturating_add(1));
    }
}
