//! Performs `RUN`: starts a container on the layers of the stage, and stores the container's writable layer.

use std::path::Path;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use swarm_file::RESERVE_BYTES;
use swarm_file::blocking::Blocking;
use swarm_images::Root;
use swarm_images::build::Layer;
use swarm_model::id::TaskId;
use swarm_model::runtime::Signal;
use swarm_runtime::process::TaskFiles;
use swarm_runtime::{Access, Container, Failure, Launch, Network, TaskRuntime as _};

use super::executor::{Executor, Stack};
use super::mounts::Mounts;
use super::output::Output;
use super::shared::{Scratch, Shared};
use crate::error::Error;
use crate::event::Event;
use crate::files::Upper;
use crate::plan::Run;

/// Interval at which the free space is checked while a program runs.
const DISK_POLL: Duration = Duration::from_millis(100);
/// Interval at which a step gets the current limits of its sandbox.
const LIMITS_POLL: Duration = Duration::from_secs(1);
/// After this many checks, the files of a budget are measured even if the free space has not fallen.
const POLLS_PER_COUNT: u32 = 50;
/// The files that the runtime mounts in every container.
const RUNTIME_FILES: [&str; 3] = ["/etc/hosts", "/etc/hostname", "/etc/resolv.conf"];

/// Number of free bytes on the disk of `path`, if known.
pub(crate) fn free_bytes(path: &Path) -> Option<u64> {
    rustix::fs::statvfs(path).ok().map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

impl Shared {
    /// Kills the container of a step, and removes its files and its output.
    pub(crate) async fn discard(&self, task: TaskId) {
        // Errors of `stop` are ignored, because `stop` also fails for a task that was never prepared. If the task
        // is still running, `remove` reports an error.
        self.runtime.stop(task, Signal::KILL, Duration::from_secs(1)).await.ok();
        if let Err(error) = self.runtime.remove(task).await {
            tracing::warn!(task_id = %task, %error, "cannot remove a build container");
        }
        if let Err(error) = self.logs.remove(task).await {
            tracing::warn!(task_id = %task, %error, "cannot remove the output of a build");
        }
    }
}

impl Executor<'_> {
    /// Runs the step `number`. Returns the step's layer; `None` if the step has changed nothing.
    pub(super) fn run(
        &self,
        number: usize,
        run: &Run,
        mounts: &Mounts<'_>,
        stack: &Stack,
    ) -> Result<Option<Layer>, Error> {
        // The runtime needs at least one layer, even if the program comes from a mount.
        let empty =
            stack.layers.is_empty().then(|| Scratch::new(self.scratch.path())).transpose()?;
        let mut launch = self.launch(run, mounts, stack);
        if let (Some(container), Some(empty)) = (&mut launch.container, &empty) {
            container.layers.push(empty.path().to_owned());
        }
        let sandbox = self.caller.sandbox.as_ref();
        let _turn = sandbox.map(|_| self.turn.lock().unwrap_or_else(PoisonError::into_inner));
        let _confined =
            sandbox.map(|it| it.confine(&mut launch)).transpose().map_err(Error::Failed)?;
        let (task, handle) = (launch.task, &self.caller.handle);
        let layer =
            handle.block_on(Box::pin(self.supervise(number, Arc::new(launch)))).and_then(|()| {
                let targets = mounts.mounts.iter().map(|mount| mount.target.as_str());
                let targets: Vec<_> = targets.chain(RUNTIME_FILES).collect();
                let dir = self.shared.runtime.writable_layer(task);
                let upper = Upper::open(&dir, &stack.tree, stack.root, &targets)?;
                (!upper.is_empty()?).then(|| self.layer(&|archive| upper.pack(archive))).transpose()
            });
        handle.block_on(self.shared.discard(task));
        layer
    }

    fn launch(&self, run: &Run, mounts: &Mounts<'_>, stack: &Stack) -> Launch {
        let Root { mode, uid, gid } = stack.root;
        let mut container = Container::new(&stack.layers);
        container.root = Some(Access { mode, uid, gid });
        container.mounts.clone_from(&mounts.mounts);
        container.hosts.clone_from(&self.options.hosts);
        // Dockerfiles use `sudo` and `su`.
        container.no_new_privileges = false;
        if run.has_network && !self.options.no_network {
            // With `NET_RAW`, the step could capture all packets of the node.
            container.capabilities.drop.push("NET_RAW".to_owned());
        } else {
            container.network = Network::None;
        }
        let mut launch = Launch::new(TaskId::from_raw(rand::random()), &run.command);
        for (name, value) in run.env.iter().chain(self.proxies) {
            if launch.env.iter().all(|(known, _)| known != name) {
                launch.env.push((name.clone(), value.clone()));
            }
        }
        launch.user = Some(run.user.clone()).filter(|user| !user.is_empty());
        launch.workdir = Some(run.workdir.clone());
        launch.stop_signal = Signal::KILL;
        launch.hostname = Some("build".to_owned());
        launch.container = Some(container);
        launch
    }

    /// Runs the container until it exits, the build is cancelled, or the disk is nearly full.
    async fn supervise(&self, number: usize, launch: Arc<Launch>) -> Result<(), Error> {
        let (runtime, task) = (&self.shared.runtime, launch.task);
        runtime.prepare(launch.clone()).await.map_err(not_started)?;
        runtime.start(launch.clone()).await.map_err(not_started)?;
        let mut output = Output::new(self, task, number);
        let follow = async {
            output.forward(true).await;
            std::future::pending().await
        };
        let exit = tokio::select! {
            exit = runtime.wait(task) => exit,
            never = follow => never,
            Err(why) = self.follow_limits(&launch) => return Err(Error::Failed(why)),
            () = self.caller.cancel.cancelled() => return Err(Error::Cancelled),
            () = self.disk_fills() => return Err(Error::disk_full()),
            () = self.budget_ends(task) => return Err(swarm_images::Error::OverQuota.into()),
        };
        output.forward(false).await;
        if let Some(code) = exit.code.filter(|code| *code != 0) {
            self.send(Event::Exited { command: launch.command.clone(), code }).await;
        }
        match exit.describe(&launch.limits) {
            Some(_why) if self.is_disk_full() => Err(Error::disk_full()),
            Some(why) => Err(Error::Failed(why)),
            None if !self.is_within_budget(task, None).await => {
                Err(swarm_images::Error::OverQuota.into())
            }
            None => Ok(()),
        }
    }

    /// Resolves when the free space falls below the reserve for the node's own state.
    async fn disk_fills(&self) {
        while !self.is_disk_full() {
            tokio::time::sleep(DISK_POLL).await;
        }
    }

    /// Applies each change of the sandbox's limits to a running step. Fails if the step no longer fits.
    async fn follow_limits(&self, launch: &Launch) -> Result<(), String> {
        let Some(sandbox) = &self.caller.sandbox else { return Ok(()) };
        let mut applied = launch.limits;
        loop {
            tokio::time::sleep(LIMITS_POLL).await;
            let limits = sandbox.limits()?;
            if limits != applied {
                match self.shared.runtime.limit(launch.task, limits, Default::default()).await {
                    Ok(()) | Err(Failure::NotRunning { .. }) => applied = limits,
                    Err(why) => {
                        return Err(format!("the step no longer fits into the quota: {why}"));
                    }
                }
            }
        }
    }

    /// Resolves when the budget is used up. The fall of the free space estimates what the step has written.
    async fn budget_ends(&self, task: TaskId) {
        if self.shared.images.budget().is_none() {
            return std::future::pending().await;
        }
        let free = || free_bytes(self.scratch.path()).unwrap_or(0);
        let mut before = free();
        for poll in (0..POLLS_PER_COUNT).cycle() {
            tokio::time::sleep(DISK_POLL).await;
            let now = free();
            if !self.is_within_budget(task, (poll > 0).then(|| before.saturating_sub(now))).await {
                return;
            }
            before = now;
        }
    }

    /// Counts `written` bytes; with `None`, measures all files.
    async fn is_within_budget(&self, task: TaskId, written: Option<u64>) -> bool {
        let Some(budget) = self.shared.images.budget().cloned() else { return true };
        let files = TaskFiles::of(&self.shared.dir, task);
        let check = move || {
            if let Some(written) = written {
                return budget.take(written);
            }
            budget.invalidate();
            budget.has_room(files.deleted_bytes())
        };
        Blocking::Threads.run(check).await
    }

    fn is_disk_full(&self) -> bool {
        free_bytes(self.scratch.path()).is_some_and(|free| free < RESERVE_BYTES)
    }
}

fn not_started(failure: Failure) -> Error {
    match std::error::Error::source(&failure) {
        Some(source) => Error::Failed(format!("{failure}: {source}")),
        None => Error::Failed(failure.to_string()),
    }
}
