//! The probes and handlers of one running container of a pod.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use swarm_model::pod::{ContainerRole, Handler, Lifecycle};
use swarm_model::probe::{Check, PROBE_TIME_MAX_MS, Probe};
use swarm_model::units::Timestamp;
use swarm_runtime::Answer;
use tokio::time::{Instant, sleep, sleep_until};

use super::shared::Member;
use crate::probe::health::{Health, Pace, ProbeState};
use crate::probe::listening::{self, Listening};
use crate::probe::request;

/// How long a program without probes has to run before it counts as started. Most broken programs exit sooner,
/// and must not let an update go on. After a restart, the longer time applies.
const FIRST_RUN: Duration = Duration::from_millis(300);
const LATER_RUN: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Startup,
    Liveness,
    Readiness,
}

/// Why a container has to stop, and its grace period in milliseconds if that is not the usual one.
type Fault = (String, Option<u64>);

impl Member<'_> {
    /// Keeps `started` and `ready` current, until the container has to stop.
    pub(super) async fn probe(&self, life: &Lifecycle, started_at: Timestamp) -> Fault {
        let age = || self.pod.actor.clock.now().since(started_at);
        let probes = async {
            let own = self.status();
            if !own.started && life.startup.is_none() && life.readiness.is_none() {
                sleep(if own.last.is_some() { LATER_RUN } else { FIRST_RUN }.saturating_sub(age()))
                    .await;
                self.await_port().await;
            }
            self.repeat(Purpose::Startup, life.startup.as_ref().filter(|_| !own.started), age())
                .boxed()
                .await?;
            let serves = matches!(life.role, ContainerRole::Main | ContainerRole::Sidecar);
            self.update(&|own| {
                (own.started, own.ready) = (true, own.ready || serves && life.readiness.is_none())
            });
            let liveness = self.repeat(Purpose::Liveness, life.liveness.as_ref(), age()).boxed();
            let readiness = self
                .repeat(Purpose::Readiness, life.readiness.as_ref().filter(|_| serves), age())
                .boxed();
            futures::future::try_join(liveness, readiness).await
        };
        let time_limit = async {
            let Some(limit) = life.timeout_ms.map(Duration::from_millis) else {
                return pending().await;
            };
            sleep(limit.saturating_sub(age())).await;
            (format!("it took longer than {limit:?}"), Some(0))
        };
        tokio::select! {
            Err(fault) = probes => fault,
            fault = time_limit => fault,
        }
    }

    /// Gives the first container some time to listen on a published port, as any task without a probe gets. A pod
    /// that waits for readiness relies on its probes alone.
    async fn await_port(&self) {
        let (actor, began) = (self.pod.actor, Instant::now());
        let (task, ports) = (actor.launch.task, &actor.probes.ports);
        if self.position > 0 || ports.is_empty() || actor.probes.wait_for_ready {
            return;
        }
        let patience = listening::patience(&actor.views.peek(), task);
        while began.elapsed() < patience && !actor.runtime.listens(task, ports.clone()).await {
            sleep(Listening::Awaited.pause(began.elapsed())).await;
        }
    }

    /// Repeats a probe of a container that has been running for `age`, as long as its purpose needs.
    async fn repeat(
        &self,
        purpose: Purpose,
        probe: Option<&Probe>,
        age: Duration,
    ) -> Result<(), Fault> {
        let Some(probe) = probe else { return Ok(()) };
        let delay = Duration::from_millis(probe.delay_ms.unwrap_or(0)).saturating_sub(age);
        let (mut health, mut successes) = (Health::new(probe, age + delay, Pace::Fast), 0_u32);
        let (began, label) = (Instant::now(), format!("{purpose:?} probe failed: "));
        let mut asked_at = began + delay;
        loop {
            sleep_until(asked_at + health.pause(probe)).await;
            asked_at = Instant::now();
            let mut answer = self.ask(&probe.check, probe.timeout_ms).await;
            let may_stop = purpose != Purpose::Readiness && matches!(answer, Answer::Failed(_));
            let actor = self.pod.actor;
            if may_stop && !actor.runtime.paused(vec![actor.launch.task]).await.is_empty() {
                answer = Answer::Unknown("its lease has frozen it".to_owned());
            }
            successes = if answer == Answer::Passed { successes.saturating_add(1) } else { 0 };
            health.step(probe, age + (asked_at - began), answer);
            let (passes, fails) = (
                successes >= probe.successes.unwrap_or(1).max(1),
                health.state == ProbeState::Failing,
            );
            self.update(&|own| {
                if purpose == Purpose::Readiness {
                    own.ready = passes || own.ready && !fails;
                }
                // Only the first message is kept, because each change goes into the replicated state.
                if passes && own.message.starts_with(&label) {
                    own.message.clear();
                } else if health.streak > 0 && !own.ready && own.message.is_empty() {
                    own.message = format!("{label}{}", health.message);
                }
            });
            match purpose {
                Purpose::Startup if passes => return Ok(()),
                Purpose::Startup | Purpose::Liveness if fails => {
                    return Err((label + &health.message, probe.grace_ms));
                }
                Purpose::Startup | Purpose::Liveness | Purpose::Readiness => {}
            }
        }
    }

    /// Runs a handler to its end.
    pub(super) async fn handle(&self, handler: Option<&Handler>) -> Result<(), String> {
        match handler {
            None => {}
            Some(Handler::SleepMs(millis)) => sleep(Duration::from_millis(*millis)).await,
            Some(Handler::Run(check)) => {
                if !self.status().runs() && !matches!(check, Check::Command(_)) {
                    // The program needs a moment to open its port.
                    sleep(FIRST_RUN).await;
                }
                match self.ask(check, PROBE_TIME_MAX_MS).await {
                    answer if answer.is_http_error() => {}
                    Answer::Passed => {}
                    Answer::Failed(why) | Answer::Unknown(why) => return Err(why),
                }
            }
        }
        Ok(())
    }

    async fn ask(&self, check: &Check, within_ms: u64) -> Answer {
        // Any container of the pod may be the one that listens on a port.
        let id =
            if matches!(check, Check::Command(_)) { self.id } else { self.pod.actor.launch.task };
        request::ask(
            &self.pod.actor.runtime,
            id,
            Arc::new(check.clone()),
            Duration::from_millis(within_ms),
        )
        .await
    }
}
