//! Runs one task on this node from its preparation to its end. Each task has its own actor.
//!
//! The actor posts the task's status to the status table (`board`), and receives the task's desired state through
//! a watch channel. Only the leader decides whether to replace a task.
//!
//! The *launch* is the description from which the runtime starts the task. A *pre hook* is a command that runs
//! before the task's program, and a *post hook* runs after the program.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_model::clock::Clock;
use swarm_model::lifecycle::{POST_FAILED, PRE_RUNS};
use swarm_model::port::{HostPort, Port};
use swarm_model::task::{ExitStatus, TaskStatus};
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::view::View;
use tokio::sync::watch;

use super::beginning::Beginning;
use super::container::{FreshVolumes, Order, Progress, Ready};
use super::host_ports::HostPorts;
use super::launch::SecretFile;
use super::port_conflict;
use super::probe::{Origin, Probes, Watcher};
use super::renewal::{Newest, Renewer};
use super::secrets::Secrets;
use super::status_table::StatusTable;
use super::volume_gate::{AWAITS_RECORD, VolumeGate};
use crate::proxy::Proxy;
use swarm_runtime::{Exit, Failure, Launch, Started, TaskRuntime};

/// Delay before a failed stop is repeated.
const STOP_RETRY: Duration = Duration::from_secs(5);

/// The result of an actor.
#[derive(Debug)]
pub(super) enum End {
    /// The task has ended. This status has been posted to the status table.
    Over(TaskStatus),
    /// The task does not run: another program took a port that this node chose for the task.
    PortTaken,
}

/// One task's actor.
#[derive(Debug)]
pub(super) struct TaskActor {
    /// The launch for the runtime.
    pub(super) launch: Arc<Launch>,
    /// The task's secrets. Their contents are in the launch only while the task starts.
    pub(super) secrets: Vec<SecretFile>,
    /// The contents of the secrets.
    pub(super) store: Secrets,
    /// Gives the task new versions of its configs and secrets while it runs.
    pub(super) renewer: Renewer,
    /// The task's probes.
    pub(super) probes: Probes,
    /// The image and the container's settings, if the task is a container.
    pub(super) order: Option<Order>,
    /// The proxy, if it connects the task to its networks.
    pub(super) proxy: Option<Proxy>,
    /// How long the task gets no new traffic before it receives its stop signal.
    pub(super) drain_delay: Duration,
    /// The published ports that this node chose.
    pub(super) chosen_ports: Vec<HostPort>,
    /// The ports that this node forwards to the task's address in a network.
    pub(super) host_ports: HostPorts,
    /// The runtime that runs the task.
    pub(super) runtime: Arc<dyn TaskRuntime>,
    /// The table to which the task's statuses are posted.
    pub(super) board: Arc<StatusTable>,
    /// For timestamps.
    pub(super) clock: Arc<dyn Clock>,
    /// The replica, with the cluster's record of the task.
    pub(super) views: watch::Receiver<Arc<View>>,
    /// The task's desired state.
    pub(super) desired: watch::Receiver<DesiredState>,
    /// Keeps the task's image on this node.
    pub(super) lease: Option<Box<dyn Any + Send + Sync>>,
    /// The volumes that are filled with files from the image if they are empty when the task starts.
    pub(super) fresh: Option<FreshVolumes>,
    /// Delays the start until the cluster knows where the task's data are.
    pub(super) volume_gate: VolumeGate,
}

impl TaskActor {
    /// Runs until the task has ended, or needs other ports.
    pub(super) async fn run(mut self, beginning: Beginning) -> End {
        let images = self.order.as_ref().map(|order| order.supply.clone());
        let end = match self.live(beginning).await {
            End::Over(end) => end,
            End::PortTaken => return End::PortTaken,
        };
        if let (Some(images), Some(container)) = (images, &self.launch.container)
            && matches!(end.state, ObservedState::Failed | ObservedState::Rejected)
        {
            let beside = self.launch.companions.values().flat_map(|companion| &companion.layers);
            images.suspect(container.layers.iter().chain(beside).cloned().collect());
        }
        self.board.post(self.launch.task, end.clone());
        End::Over(end)
    }

    fn status(&self, state: ObservedState, message: &str) -> TaskStatus {
        TaskStatus::new(state, self.clock.now(), message)
    }

    fn post(&self, state: ObservedState, message: &str) {
        self.board.post(self.launch.task, self.status(state, message));
    }

    fn ends_with(&self, state: ObservedState, failure: &Failure) -> TaskStatus {
        TaskStatus { error: failure.to_line(), ..self.status(state, "did not start") }
    }

    /// Pulls the task's image, provides its volumes, and adds the image's defaults to the launch and the probes.
    /// Returns early if the task is told to stop.
    ///
    /// # Errors
    /// The reason why the task cannot run.
    async fn fill(&mut self) -> Result<(), String> {
        let Some(order) = self.order.take() else { return Ok(()) };
        let progress: Progress = {
            let (board, since, task) = (self.board.clone(), self.clock.now(), self.launch.task);
            Arc::new(move |text: String| {
                let status = TaskStatus::new(ObservedState::Preparing, since, &text);
                board.post(task, status);
            })
        };
        let (launch, probes) = (self.launch.clone(), self.probes.clone());
        let ready = tokio::select! {
            ready = Box::pin(order.fill(&launch, &probes, progress)) => ready?,
            () = self.wait_for(DesiredState::Shutdown) => return Ok(()),
        };
        self.take(ready);
        Ok(())
    }

    /// Waits until the proxy has opened the task's endpoints, and adds them to the task's environment. An endpoint
    /// is a loopback address at which the task reaches a service in its networks. Returns early if the task is
    /// told to stop.
    async fn await_endpoints(&mut self) {
        let (Some(proxy), task) = (self.proxy.clone(), self.launch.task) else { return };
        self.post(ObservedState::Preparing, "waiting for the endpoints of its networks");
        let variables = tokio::select! {
            variables = proxy.variables_of(task) => variables,
            () = self.wait_for(DesiredState::Shutdown) => return,
        };
        let env = &mut Arc::make_mut(&mut self.launch).env;
        env.retain(|(name, _value)| !variables.contains_key(name));
        env.extend(variables);
    }

    /// Puts the newest configs, and the contents of the task's secrets, into the launch.
    ///
    /// # Errors
    /// The name of a missing secret, and the reason.
    async fn unseal(&mut self) -> Result<(), String> {
        loop {
            // Pulling an image takes time. Meanwhile, the cluster may have removed older versions of configs and
            // secrets.
            if let Some(Newest { launch, secrets, .. }) = self.renewer.newest()? {
                let Launch { configs, files_version, .. } = launch;
                let launch = Launch::clone(&self.launch);
                self.launch = Arc::new(Launch { configs, files_version, ..launch });
                self.secrets = secrets;
            }
            if self.secrets.is_empty() {
                return Ok(());
            }
            match self.store.files(&self.secrets).await {
                Err(_outdated) if self.renewer.has_changed() => {}
                Err(why) => return Err(why),
                Ok(secrets) => {
                    self.launch = Arc::new(Launch { secrets, ..Launch::clone(&self.launch) });
                    return Ok(());
                }
            }
        }
    }

    /// Removes the contents of secrets from the launch.
    fn forget_secrets(&mut self) {
        if !self.launch.secrets.is_empty() {
            self.launch = Arc::new(Launch { secrets: Vec::new(), ..Launch::clone(&self.launch) });
        }
    }

    /// Adds the image's defaults to the launch and the probes of a task that is already running. The image is not
    /// pulled. If it is missing from this node, the task continues with the settings of its service.
    async fn remember(&mut self) {
        let Some(order) = self.order.take() else { return };
        match order.again(&self.launch, &self.probes).await {
            Ok(ready) => self.take(ready),
            Err(error) => {
                tracing::warn!(task_id = %self.launch.task, error, "the image of a running task is incomplete");
            }
        }
    }

    fn take(&mut self, ready: Ready) {
        self.launch = Arc::new(ready.launch);
        self.probes = ready.probes;
        self.lease = Some(ready.lease);
        self.fresh = ready.fresh;
    }

    async fn live(&mut self, beginning: Beginning) -> End {
        // New ports are chosen at most once.
        let may_move = !matches!(beginning, Beginning::Moved);
        // A restart after a reboot must not need a leader.
        let is_new = !matches!(beginning, Beginning::Rebooted);
        match beginning {
            Beginning::Fresh => {}
            Beginning::Rebooted | Beginning::Moved => {
                if let Err(failure) = self.runtime.remove(self.launch.task).await {
                    return End::Over(self.ends_with(ObservedState::Failed, &failure));
                }
            }
            Beginning::Starting => {
                self.resume().await;
                self.post(ObservedState::Starting, PRE_RUNS);
                return End::Over(self.starts(self.runtime.started(self.launch.task)).await);
            }
            Beginning::Running(started) => {
                self.resume().await;
                return End::Over(self.supervise(started, Origin::Adopted).await);
            }
            Beginning::Outlives(exit) => {
                self.remember().await;
                return End::Over(self.outlive(exit, ObservedState::Running).await);
            }
            Beginning::Ended(exit) => return End::Over(self.ended(exit, None)),
        }
        if let Some(end) = self.prepare().await {
            return End::Over(end);
        }
        // Another program may have taken a port while the task waited for its image and its start.
        if may_move && self.chosen_ports.iter().any(|port| !self.runtime.can_listen(*port)) {
            return End::PortTaken;
        }
        if let Some(error) = self.host_ports.conflict(&*self.runtime).await {
            let end = self.status(ObservedState::Rejected, "did not start");
            return End::Over(TaskStatus { error, ..end });
        }
        if is_new && !self.await_volume_record().await {
            return End::Over(self.status(ObservedState::Shutdown, "stopped before it started"));
        }
        let message = if self.launch.has_pre() { PRE_RUNS } else { "starting" };
        self.post(ObservedState::Starting, message);
        let start = self.clock.now();
        let end = self.starts(self.runtime.start(self.launch.clone())).await;
        let ports = self.launch.ports.iter().map(Port::host);
        match port_conflict::find(&end, start, ports, |port| self.runtime.can_listen(port)) {
            None => End::Over(end),
            Some(port) if may_move && self.chosen_ports.contains(&port) => End::PortTaken,
            Some(port) => End::Over(port_conflict::rejection(end, port)),
        }
    }

    /// Waits until the task may write to its volumes. Returns false if the task is told to stop first.
    async fn await_volume_record(&mut self) -> bool {
        let (gate, views) = (self.volume_gate.clone(), self.views.clone());
        if gate.is_open(&views.borrow()) {
            return true;
        }
        self.post(ObservedState::Starting, AWAITS_RECORD);
        tokio::select! {
            biased;
            () = self.wait_for(DesiredState::Shutdown) => false,
            () = gate.wait(views) => true,
        }
    }

    /// Takes over a task that an earlier daemon has started.
    async fn resume(&mut self) {
        self.remember().await;
        if let Err(failure) = self.runtime.resume(self.launch.clone()).await {
            tracing::warn!(task_id = %self.launch.task, error = %failure, "cannot store the task's stop settings");
        }
    }

    /// Prepares the task and waits until it may start. Returns the final status if the task must not start.
    async fn prepare(&mut self) -> Option<TaskStatus> {
        if self.wanted() >= DesiredState::Shutdown {
            return Some(self.status(ObservedState::Shutdown, "stopped before it started"));
        }
        self.post(ObservedState::Preparing, "preparing");
        self.await_endpoints().await;
        let filled = match self.fill().await {
            Ok(()) => self.unseal().await,
            failed => failed,
        };
        if let Err(error) = filled {
            self.wait_for(DesiredState::Running).await;
            let end = self.status(ObservedState::Rejected, "did not start");
            return Some(TaskStatus { error, ..end });
        }
        if self.wanted() >= DesiredState::Shutdown {
            return Some(self.status(ObservedState::Shutdown, "stopped before it started"));
        }
        if let Err(failure) = self.runtime.prepare(self.launch.clone()).await {
            // Do not post the failure until the task is allowed to start. Otherwise the leader would replace the
            // task at once, which would bypass the restart delay.
            self.wait_for(DesiredState::Running).await;
            return Some(self.ends_with(ObservedState::Rejected, &failure));
        }
        self.post(ObservedState::Ready, "prepared");
        self.wait_for(DesiredState::Running).await;
        let is_stopped = self.wanted() >= DesiredState::Shutdown;
        is_stopped.then(|| self.status(ObservedState::Shutdown, "stopped before it started"))
    }

    /// Waits for the start in progress, then runs the task to its end.
    async fn starts(
        &mut self,
        mut start: BoxFuture<'static, Result<Started, Failure>>,
    ) -> TaskStatus {
        let has_hook = self.launch.has_pre();
        let started = tokio::select! {
            biased;
            started = &mut start => started,
            // Only a start with a pre hook needs to be interrupted. Without a hook, the start completes within
            // moments.
            () = self.wait_for(DesiredState::Shutdown), if has_hook => {
                return self.stop_start(start).await;
            }
        };
        self.forget_secrets();
        let fresh = self.fresh.take();
        let failure = match started {
            Ok(started) => {
                if let Some(fresh) = fresh {
                    fresh.settle().await;
                }
                return self.supervise(started, Origin::Started).await;
            }
            Err(failure) => failure,
        };
        let permanent = failure.is_permanent();
        let state = if permanent { ObservedState::Rejected } else { ObservedState::Failed };
        let mut end = self.ends_with(state, &failure);
        if let Some(fresh) = fresh
            && let Some(trouble) = fresh.trouble().await
        {
            end.error = format!("{}; {trouble}", end.error);
        }
        end
    }

    /// Stops a task whose pre hook is running.
    async fn stop_start(&self, start: BoxFuture<'static, Result<Started, Failure>>) -> TaskStatus {
        let (_stopped, started) = futures::future::join(self.stop(), start).await;
        if started.is_err() {
            return self.status(ObservedState::Shutdown, "stopped before its program started");
        }
        // The program started before the stop.
        let stopped = self.stop().await;
        self.ended(self.runtime.wait(self.launch.task).await, Some(stopped))
    }

    fn wanted(&self) -> DesiredState {
        *self.desired.borrow()
    }

    /// Waits until the desired state is at least `state`. A closed channel means that the daemon is shutting down;
    /// the actor is then dropped.
    async fn wait_for(&mut self, state: DesiredState) {
        if self.desired.wait_for(|wanted| *wanted >= state).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Monitors a running task until it has ended.
    async fn supervise(&mut self, started: Started, origin: Origin) -> TaskStatus {
        let (task, runtime) = (self.launch.task, self.runtime.clone());
        let watcher = Watcher::begin(
            (task, runtime.clone()),
            (self.board.clone(), self.clock.clone(), self.views.clone()),
            self.probes.clone(),
            (started, origin),
        );
        let mut end = runtime.wait(task);
        let renewer = self.renewer.clone();
        let version = match origin {
            Origin::Started => Some(self.launch.files_version.clone()),
            Origin::Adopted => None,
        };
        let has_cleanup = self.launch.post.is_some() || !self.launch.sidecars.is_empty();
        let unhealthy = tokio::select! {
            // If the task exits just as a stop arrives, the exit takes precedence.
            biased;
            exit = &mut end => return self.ended(exit, None),
            exit = runtime.program_end(task), if has_cleanup => {
                let state = watcher.last().map_or(ObservedState::Running, |last| last.state);
                return self.outlive(exit, state).await;
            }
            () = self.wait_for(DesiredState::Shutdown) => None,
            why = watcher.watch() => Some(why),
            never = renewer.run(version) => match never {},
        };
        let Some(why) = unhealthy else {
            if let Some(exit) = self.drain(&watcher, &mut end).await {
                return self.ended(exit, None);
            }
            let asked = self.clock.now();
            let stopped = self.stop().await;
            let exit = end.await;
            // The program may have exited by itself before the stop, so that only its post hook was still running.
            let by_itself = self.launch.post.is_some() && exit.at < asked;
            return self.ended(exit, (!by_itself).then_some(stopped));
        };
        tracing::warn!(task_id = %task, error = why, "stopping the task: it is unhealthy");
        let exit = self.drain(&watcher, &mut end).await;
        let stopped = if exit.is_none() { Some(self.stop().await) } else { None };
        let exit = if let Some(exit) = exit { exit } else { end.await };
        TaskStatus {
            state: ObservedState::Failed,
            message: "stopped because it was unhealthy".to_owned(),
            error: format!("unhealthy: {why}"),
            health: watcher.last().and_then(|last| last.health),
            ..self.ended(exit, stopped)
        }
    }

    /// Waits for the post hook after the program has ended. While the hook runs, the task gets no traffic and does
    /// not count as running. A stop does not shorten the wait, because the hook has its own time limit.
    async fn outlive(&self, program: Exit, state: ObservedState) -> TaskStatus {
        let message = "its program has ended, and its post hook is running";
        let ended = self.ended(program, None);
        self.board
            .post(self.launch.task, TaskStatus { state, message: message.to_owned(), ..ended });
        self.ended(self.runtime.wait(self.launch.task).await, None)
    }

    /// Drains a task before it is stopped: marks the task as not ready and waits for the rest of the drain delay.
    /// Returns the task's result if the task ends before the delay is over.
    async fn drain(&self, watcher: &Watcher, end: &mut BoxFuture<'_, Exit>) -> Option<Exit> {
        if self.drain_delay.is_zero() {
            return None;
        }
        tokio::time::timeout(watcher.drain(self.drain_delay), end).await.ok()
    }

    /// Stops the task, repeating the attempt if necessary. Returns the message for the task's status.
    async fn stop(&self) -> &'static str {
        let Launch { task, stop_signal, stop_grace, .. } = *self.launch;
        let asked = self.board.stop_of(task);
        let (signal, grace) =
            (asked.signal.unwrap_or(stop_signal), asked.grace.unwrap_or(stop_grace));
        loop {
            match self.runtime.stop(task, signal, grace).await {
                Ok(()) => return "stopped",
                Err(failure) => {
                    tracing::warn!(task_id = %task, error = %failure, "cannot stop the task, retrying");
                    let ended = self.runtime.wait(task);
                    if tokio::time::timeout(STOP_RETRY, ended).await.is_ok() {
                        return "stopped";
                    }
                }
            }
        }
    }

    fn ended(&self, exit: Exit, stopped: Option<&'static str>) -> TaskStatus {
        let state = match stopped {
            Some(_) => ObservedState::Shutdown,
            None if exit.is_success() => ObservedState::Complete,
            None => ObservedState::Failed,
        };
        let error = match stopped {
            Some(_) => None,
            None => exit.describe(&self.launch.limits),
        };
        let mut message = stopped.unwrap_or("ended by itself").to_owned();
        if let Some(end) = exit.post {
            message.extend(["; ", POST_FAILED, &end.to_string()]);
        }
        TaskStatus {
            state,
            since: exit.at,
            message,
            error: error.unwrap_or_default(),
            pid: None,
            exit: Some(ExitStatus {
                code: exit.code,
                signal: exit.signal,
                oom_killed: exit.oom_killed,
            }),
            health: None,
            ports: Vec::new(),
        }
    }
}
