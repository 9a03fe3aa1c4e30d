//! A runtime without processes, for simulations. Each program is a scripted behaviour, and time comes from tokio's
//! clock.
//!
//! A [`MockRuntime`] represents one machine. Clones share that machine, so tasks survive the restart of a
//! simulated daemon. [`MockRuntime::lose_power`] ends all tasks. Events are recorded for invariant checks.

mod cpu_use;
mod event;
mod machine;
mod settings;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use swarm_model::clock::Clock;
use swarm_model::id::TaskId;
use swarm_model::port::HostPort;
use swarm_model::probe::Check;
use swarm_model::runtime::Signal;
use tokio::time::{Instant, sleep, sleep_until};

use self::cpu_use::CpuUse;
pub use self::event::{MockEvent, MockEventKind};
use self::machine::{Machine, State, Task};
use super::probe::{self, Answer};
use super::{
    Adopted, AdoptedState, Counters, Detail, Exit, Failure, FileDirs, HookEnd, Launch, Started,
    TaskCounters, TaskRuntime,
};

/// The behaviour of a program. A program is identified by the first word of its command. An unknown program that
/// is used as a hook succeeds at once.
#[derive(Debug, Clone)]
pub enum Behaviour {
    /// Runs until a signal ends it. The default for unknown programs.
    Runs,
    /// Ends by itself.
    Exits {
        /// Time after its start.
        after: Duration,
        /// Its exit code.
        code: i32,
    },
    /// Runs, and ignores every signal except `SIGKILL`.
    Stubborn,
    /// Cannot be prepared.
    Rejected(Failure),
    /// Can be prepared but not started.
    FailsToStart(Failure),
}

/// The results of probes for the tasks of a program. By default they succeed while the task runs. A task listens
/// on its ports unless it is ill or not up yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    /// They succeed.
    Well,
    /// Probes succeed once the task has run for this time.
    WellAfter(Duration),
    /// Probes succeed for this time after the start, and then never again.
    WellFor(Duration),
    /// They fail.
    Ill,
    /// They never return.
    Hangs,
    /// The task cannot be probed.
    Unknown,
}

/// The simulated machine.
#[derive(Debug, Clone)]
pub struct MockRuntime {
    machine: Arc<Mutex<Machine>>,
    clock: Arc<dyn Clock>,
    start_delay: Duration,
}

impl MockRuntime {
    /// A machine without tasks. Each start takes `start_delay`.
    pub fn new(clock: Arc<dyn Clock>, start_delay: Duration) -> Self {
        Self { machine: Arc::default(), clock, start_delay }
    }

    /// How often a task was probed.
    pub fn probes(&self, task: TaskId) -> usize {
        self.machine().probes.get(&task).copied().unwrap_or(0)
    }

    /// Whether a probe of the task ever succeeded.
    pub fn was_well(&self, task: TaskId) -> bool {
        self.machine().well.contains(&task)
    }

    /// All events, oldest first.
    pub fn events(&self) -> Vec<MockEvent> {
        let mut machine = self.machine();
        machine.settle();
        machine.events.clone()
    }

    /// A variable of a task's environment.
    pub fn variable(&self, task: TaskId, name: &str) -> Option<String> {
        let machine = self.machine();
        let mut env = machine.tasks.get(&task)?.env.iter();
        env.find(|(key, _)| key == name).map(|(_, value)| value.clone())
    }

    /// The running tasks.
    pub fn running(&self) -> BTreeSet<TaskId> {
        let mut machine = self.machine();
        machine.settle();
        let running = machine.tasks.iter();
        running
            .filter(|(_, task)| matches!(task.state, State::Running { .. }))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Ends a running task like a crash.
    pub fn crash(&self, task: TaskId, code: i32) {
        let at = self.clock.now();
        let exit = Exit { code: Some(code), ..Exit::lost(at) };
        self.machine().end(task, exit, Instant::now());
    }

    /// Simulates a power cut: running tasks are lost, without an exit result.
    pub fn lose_power(&self) {
        let at = self.clock.now();
        let mut machine = self.machine();
        machine.settle();
        let Machine { tasks, events, .. } = &mut *machine;
        for (id, task) in tasks {
            task.state = match task.state {
                State::Running { .. } | State::Starting { .. } => State::Lost,
                State::Outlives { exit, .. } => {
                    State::Exited(Exit { post: Some(HookEnd::Lost), ..exit })
                }
                State::Prepared | State::NotStarted | State::Exited(_) | State::Lost => continue,
            };
            if matches!(task.state, State::Lost) {
                events.push(MockEvent { at, task: *id, what: MockEventKind::Lost });
            }
            task.changed.send_replace(());
        }
    }

    fn machine(&self) -> MutexGuard<'_, Machine> {
        self.machine.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lost(&self) -> Exit {
        Exit::lost(self.clock.now())
    }

    fn prepare_now(&self, launch: &Launch) -> Result<(), Failure> {
        let at = self.clock.now();
        let program = launch.command.first().ok_or(Failure::EmptyCommand)?;
        let mut machine = self.machine();
        let behaviour = machine.programs.get(program).cloned().unwrap_or(Behaviour::Runs);
        if let Behaviour::Rejected(failure) = behaviour {
            return Err(failure);
        }
        match machine.tasks.get(&launch.task).map(|task| task.state) {
            None | Some(State::Prepared) => {}
            Some(_) => return Err(Failure::AlreadyStarted { task: launch.task }),
        }
        let hook = |hook: &Option<crate::Companion>| {
            let program = hook.as_ref()?.command.first()?;
            let well = Behaviour::Exits { after: Duration::ZERO, code: 0 };
            Some((program.clone(), machine.programs.get(program).cloned().unwrap_or(well)))
        };
        let (pre, post) = (hook(&launch.pre), hook(&launch.post));
        let mut task = Task::new(program.clone(), launch.env.clone(), behaviour);
        (task.pre, task.post) = (pre, post);
        task.files_version.clone_from(&launch.files_version);
        machine.tasks.insert(launch.task, task);
        machine.note(at, launch.task, MockEventKind::Prepared);
        Ok(())
    }

    fn start_now(&self, id: TaskId) -> Result<(), Failure> {
        let at = self.clock.now();
        let mut machine = self.machine();
        let known = machine.tasks.get(&id).map(|task| task.state);
        if known.is_some_and(|state| !matches!(state, State::Prepared)) {
            return Err(Failure::AlreadyStarted { task: id });
        }
        machine.start(id, (Instant::now(), at))
    }

    async fn wait_for_start(self, id: TaskId) -> Result<Started, Failure> {
        loop {
            let (ends, mut changed) = {
                let mut machine = self.machine();
                machine.settle();
                let task = machine.tasks.get(&id).ok_or(Failure::UnknownTask { task: id })?;
                match &task.state {
                    State::Starting { ends } => (ends.map(|(at, _)| at), task.changed.subscribe()),
                    State::NotStarted => return Err(task.not_started(id)),
                    State::Running { .. }
                    | State::Outlives { .. }
                    | State::Exited(_)
                    | State::Lost
                    | State::Prepared => {
                        return Ok(Started { pid: 0, at: task.started_at });
                    }
                }
            };
            until(ends, changed.changed()).await;
        }
    }

    fn signal_now(&self, id: TaskId, signal: Signal) -> Result<(), Failure> {
        let at = self.clock.now();
        let mut machine = self.machine();
        machine.settle();
        let task = machine.tasks.get(&id).ok_or(Failure::UnknownTask { task: id })?;
        let hook = match (task.state, &task.pre) {
            (State::Running { .. }, _) => None,
            (State::Starting { .. }, Some(hook)) => Some(hook.clone()),
            _ => return Ok(()),
        };
        let who = hook.as_ref().map_or(&task.behaviour, |(_, hook)| hook);
        let ends = signal == Signal::KILL || !matches!(who, Behaviour::Stubborn);
        machine.note(at, id, MockEventKind::Signalled(signal));
        match hook {
            _ if !ends => {}
            None => {
                let exit = Exit { signal: Some(signal.number()), ..Exit::lost(at) };
                machine.end(id, exit, Instant::now());
            }
            Some((command, _)) => {
                let end = HookEnd::Signal(signal.number());
                machine.refuse(id, Failure::PreHook { command, end });
            }
        }
        Ok(())
    }

    /// The result of a probe at this moment; `None` if the probe hangs.
    fn probe_now(&self, id: TaskId) -> Option<Answer> {
        let now = self.clock.now();
        let mut machine = self.machine();
        machine.settle();
        *machine.probes.entry(id).or_default() += 1;
        let failed = |why: &str| Some(Answer::Failed(why.to_owned()));
        let runs = |task: &&Task| matches!(task.state, State::Running { .. });
        let Some(Task { program, started_at, .. }) = machine.tasks.get(&id).filter(runs) else {
            return failed("the task does not run");
        };
        let ran = now.since(*started_at);
        let answer = match machine.conditions.get(program) {
            None | Some(Condition::Well) => Some(Answer::Passed),
            Some(Condition::WellAfter(time)) if ran >= *time => Some(Answer::Passed),
            Some(Condition::WellAfter(_)) => failed("the task is not up yet"),
            Some(Condition::WellFor(time)) if ran < *time => Some(Answer::Passed),
            Some(Condition::WellFor(_) | Condition::Ill) => failed("the probe failed"),
            Some(Condition::Hangs) => None,
            Some(Condition::Unknown) => {
                Some(Answer::Unknown("the task could not be probed".to_owned()))
            }
        };
        if answer == Some(Answer::Passed) {
            machine.well.insert(id);
        }
        answer
    }

    /// Records that a running task has received new files, and that its program has received the signal.
    fn renew_now(&self, launch: &Launch, signal: Signal) -> Result<(), Failure> {
        let at = self.clock.now();
        let mut machine = self.machine();
        machine.settle();
        let task = machine.tasks.get_mut(&launch.task);
        let task = task.ok_or(Failure::UnknownTask { task: launch.task })?;
        if matches!(task.state, State::Running { .. }) && task.files_version != launch.files_version
        {
            task.files_version.clone_from(&launch.files_version);
            machine.note(at, launch.task, MockEventKind::Signalled(signal));
        }
        Ok(())
    }

    fn counters_now(&self, tasks: &[TaskId]) -> TaskCounters {
        let mut machine = self.machine();
        machine.settle();
        let used = |id: &TaskId| {
            let task = machine.tasks.get(id)?;
            let runs = matches!(task.state, State::Running { .. });
            let cpu_use = machine.cpu_uses.get(&task.program);
            let used = cpu_use.map_or(Duration::ZERO, CpuUse::used);
            let cpu_us = u64::try_from(used.as_micros()).unwrap_or(u64::MAX);
            runs.then(|| (*id, Counters { cpu_us, ..Counters::default() }))
        };
        tasks.iter().filter_map(used).collect()
    }

    fn remove_now(&self, id: TaskId) -> Result<(), Failure> {
        let at = self.clock.now();
        let mut machine = self.machine();
        machine.settle();
        match machine.tasks.get(&id).map(|task| task.state) {
            None => return Ok(()),
            Some(State::Running { .. } | State::Starting { .. } | State::Outlives { .. }) => {
                return Err(Failure::StillRunning { task: id });
            }
            Some(State::Prepared | State::NotStarted | State::Exited(_) | State::Lost) => {}
        }
        machine.tasks.remove(&id);
        machine.note(at, id, MockEventKind::Removed);
        Ok(())
    }

    fn adopt_now(&self) -> Vec<Adopted> {
        let mut machine = self.machine();
        machine.settle();
        machine.tasks.retain(|_, task| !matches!(task.state, State::Prepared));
        let tasks = machine.tasks.iter().filter_map(|(task, known)| {
            let state = match known.state {
                State::Prepared => return None,
                State::Starting { .. } | State::NotStarted => AdoptedState::Starting,
                State::Running { .. } => {
                    AdoptedState::Running { pid: 0, started_at: known.started_at }
                }
                State::Outlives { exit, .. } => AdoptedState::Outlives(exit),
                State::Exited(exit) => AdoptedState::Exited(exit),
                State::Lost => AdoptedState::Lost { rebooted: true },
            };
            Some(Adopted { task: *task, state })
        });
        tasks.collect()
    }

    /// Waits for the task to end. If `program` is set, waits only for the task's program, and not for its post
    /// hook.
    async fn wait_for(self, id: TaskId, program: bool) -> Exit {
        loop {
            let (ends, mut changed) = {
                let mut machine = self.machine();
                machine.settle();
                let Some(task) = machine.tasks.get(&id) else { return self.lost() };
                match task.state {
                    State::Exited(exit) => return exit,
                    State::Outlives { exit, .. } if program => return exit,
                    State::Outlives { ends, .. } => (Some(ends), task.changed.subscribe()),
                    State::Prepared | State::NotStarted | State::Lost => return self.lost(),
                    State::Starting { ends } => (ends.map(|(at, _)| at), task.changed.subscribe()),
                    State::Running { ends } => (ends.map(|(at, _)| at), task.changed.subscribe()),
                }
            };
            until(ends, changed.changed()).await;
        }
    }
}

/// Waits until the time `ends`, at which the task or its hook ends by itself, or until `changed` reports that the
/// task has changed or was removed. The caller then checks the task's state again.
async fn until<T>(ends: Option<Instant>, changed: impl Future<Output = T>) {
    let end = async {
        match ends {
            Some(instant) => sleep_until(instant).await,
            None => futures::future::pending().await,
        }
    };
    tokio::select! {
        () = end => {}
        _changed = changed => {}
    }
}

impl TaskRuntime for MockRuntime {
    fn name(&self) -> &'static str {
        // Specs name the process runtime, which the mock replaces.
        "process"
    }

    fn file_dirs(&self, _task: TaskId, _in_container: bool) -> FileDirs {
        FileDirs::in_container()
    }

    fn can_listen(&self, port: HostPort) -> bool {
        !self.machine().foreign.contains(&port)
    }

    fn prepare(&self, launch: Arc<Launch>) -> BoxFuture<'static, Result<(), Failure>> {
        let this = self.clone();
        async move { this.prepare_now(&launch) }.boxed()
    }

    fn start(&self, launch: Arc<Launch>) -> BoxFuture<'static, Result<Started, Failure>> {
        let this = self.clone();
        async move {
            if !this.start_delay.is_zero() {
                sleep(this.start_delay).await;
            }
            this.start_now(launch.task)?;
            this.wait_for_start(launch.task).await
        }
        .boxed()
    }

    fn started(&self, task: TaskId) -> BoxFuture<'static, Result<Started, Failure>> {
        self.clone().wait_for_start(task).boxed()
    }

    fn renew(
        &self,
        launch: Arc<Launch>,
        signal: Signal,
    ) -> BoxFuture<'static, Result<(), Failure>> {
        let this = self.clone();
        async move { this.renew_now(&launch, signal) }.boxed()
    }

    fn wait(&self, task: TaskId) -> BoxFuture<'static, Exit> {
        self.clone().wait_for(task, false).boxed()
    }

    fn program_end(&self, task: TaskId) -> BoxFuture<'static, Exit> {
        self.clone().wait_for(task, true).boxed()
    }

    fn signal(&self, task: TaskId, signal: Signal) -> BoxFuture<'static, Result<(), Failure>> {
        let this = self.clone();
        async move { this.signal_now(task, signal) }.boxed()
    }

    fn probe(
        &self,
        task: TaskId,
        _check: Arc<Check>,
        within: Duration,
    ) -> BoxFuture<'static, Answer> {
        let this = self.clone();
        async move {
            match this.probe_now(task) {
                Some(answer) => answer,
                None => {
                    sleep(within).await;
                    probe::late(within)
                }
            }
        }
        .boxed()
    }

    fn listens(&self, task: TaskId, _ports: Vec<u16>) -> BoxFuture<'static, bool> {
        let listens = self.machine().listens(task, self.clock.now());
        async move { listens }.boxed()
    }

    fn counters(&self, tasks: Vec<TaskId>, _detail: Detail) -> BoxFuture<'static, TaskCounters> {
        let this = self.clone();
        async move { this.counters_now(&tasks) }.boxed()
    }

    fn stop(
        &self,
        task: TaskId,
        signal: Signal,
        grace: Duration,
    ) -> BoxFuture<'static, Result<(), Failure>> {
        let this = self.clone();
        async move {
            this.machine().unwant(task);
            this.signal_now(task, signal)?;
            if tokio::time::timeout(grace, this.clone().wait_for(task, false)).await.is_err() {
                this.signal_now(task, Signal::KILL)?;
                this.wait_for(task, false).await;
            }
            Ok(())
        }
        .boxed()
    }

    fn remove(&self, task: TaskId) -> BoxFuture<'static, Result<(), Failure>> {
        let this = self.clone();
        async move {
            let removal = this.machine().removal;
            if !removal.is_zero() {
                sleep(removal).await;
            }
            this.remove_now(task)
        }
        .boxed()
    }

    fn adopt(&self) -> BoxFuture<'static, Result<Vec<Adopted>, Failure>> {
        let this = self.clone();
        async move { Ok(this.adopt_now()) }.boxed()
    }
}
