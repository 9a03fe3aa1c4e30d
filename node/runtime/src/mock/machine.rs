//! The simulated machine: its programs, and the state of each task. This file has no async code.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_model::id::TaskId;
use swarm_model::port::HostPort;
use swarm_model::units::Timestamp;
use tokio::sync::watch;
use tokio::time::Instant;

use super::cpu_use::CpuUse;
use super::{Behaviour, Condition, MockEvent, MockEventKind};
use crate::{Exit, Failure, HookEnd};

/// The same moment on the monotonic clock and on the wall clock.
pub(super) type Moment = (Instant, Timestamp);

#[derive(Debug, Default)]
pub(super) struct Machine {
    pub(super) programs: BTreeMap<String, Behaviour>,
    pub(super) conditions: BTreeMap<String, Condition>,
    pub(super) cpu_uses: BTreeMap<String, CpuUse>,
    pub(super) probes: BTreeMap<TaskId, usize>,
    pub(super) well: BTreeSet<TaskId>,
    pub(super) tasks: BTreeMap<TaskId, Task>,
    pub(super) events: Vec<MockEvent>,
    pub(super) removal: Duration,
    /// Ports that other programs use.
    pub(super) foreign: BTreeSet<HostPort>,
}

#[derive(Debug)]
pub(super) struct Task {
    pub(super) program: String,
    pub(super) env: Vec<(String, String)>,
    pub(super) behaviour: Behaviour,
    /// The pre hook: its program, and the program's behaviour.
    pub(super) pre: Option<(String, Behaviour)>,
    /// The post hook.
    pub(super) post: Option<(String, Behaviour)>,
    pub(super) state: State,
    /// The versions of its configs and secrets.
    pub(super) files_version: String,
    /// When its program started.
    pub(super) started_at: Timestamp,
    /// Why the program did not start. Set only if the pre hook was started.
    refusal: Option<Failure>,
    /// Whether the task was stopped, so that its program must not start.
    unwanted: bool,
    pub(super) changed: watch::Sender<()>,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum State {
    Prepared,
    /// The pre hook is running.
    Starting {
        ends: Option<Moment>,
    },
    NotStarted,
    Running {
        ends: Option<(Instant, Exit)>,
    },
    /// The program has ended with this result, and the post hook is running.
    Outlives {
        exit: Exit,
        ends: Instant,
    },
    Exited(Exit),
    Lost,
}

impl Task {
    /// A prepared task without hooks.
    pub(super) fn new(program: String, env: Vec<(String, String)>, behaviour: Behaviour) -> Self {
        Self {
            program,
            env,
            behaviour,
            pre: None,
            post: None,
            state: State::Prepared,
            files_version: String::new(),
            started_at: Timestamp::default(),
            refusal: None,
            unwanted: false,
            changed: watch::Sender::new(()),
        }
    }

    /// Why the task's program did not start.
    pub(super) fn not_started(&self, task: TaskId) -> Failure {
        self.refusal.clone().unwrap_or(Failure::StoppedEarly { task })
    }

    /// When the task's state will next change by itself.
    fn due(&self) -> Option<Instant> {
        match self.state {
            State::Starting { ends } => ends.map(|(instant, _)| instant),
            State::Running { ends } => ends.map(|(instant, _)| instant),
            State::Outlives { ends, .. } => Some(ends),
            State::Prepared | State::NotStarted | State::Exited(_) | State::Lost => None,
        }
    }
}

impl Machine {
    pub(super) fn note(&mut self, at: Timestamp, task: TaskId, what: MockEventKind) {
        self.events.push(MockEvent { at, task, what });
    }

    /// Whether a task listens on its ports at the time `now`.
    pub(super) fn listens(&self, id: TaskId, now: Timestamp) -> bool {
        self.tasks.get(&id).is_some_and(|task| match self.conditions.get(&task.program) {
            Some(Condition::WellAfter(time)) => now.since(task.started_at) >= *time,
            Some(Condition::Ill) => false,
            None
            | Some(
                Condition::Well | Condition::WellFor(_) | Condition::Hangs | Condition::Unknown,
            ) => true,
        })
    }

    /// Applies the changes that are due.
    pub(super) fn settle(&mut self) {
        let now = Instant::now();
        loop {
            let due = self.tasks.iter().filter_map(|(id, task)| Some((task.due()?, *id)));
            let mut due: Vec<_> = due.filter(|(instant, _)| *instant <= now).collect();
            if due.is_empty() {
                return;
            }
            due.sort_unstable();
            for (_, id) in due {
                self.go_on(id);
            }
        }
    }

    fn go_on(&mut self, id: TaskId) {
        match self.tasks.get(&id).map(|task| task.state) {
            Some(State::Running { ends: Some((instant, exit)) }) => self.end(id, exit, instant),
            Some(State::Outlives { exit, .. }) => self.change(id, State::Exited(exit)),
            Some(State::Starting { ends: Some(moment) }) => {
                let started = self.end_of_hook(id).and_then(|()| self.launch(id, moment));
                if let Err(failure) = started {
                    self.refuse(id, failure);
                }
            }
            _ => {}
        }
    }

    /// The result of the pre hook, which ended by itself.
    fn end_of_hook(&self, id: TaskId) -> Result<(), Failure> {
        match self.tasks.get(&id).and_then(|task| task.pre.as_ref()) {
            Some((command, Behaviour::Exits { code, .. })) if *code != 0 => {
                Err(Failure::PreHook { command: command.clone(), end: HookEnd::Code(*code) })
            }
            _ => Ok(()),
        }
    }

    /// Starts a prepared task: its pre hook if it has one, otherwise its program.
    pub(super) fn start(&mut self, id: TaskId, now: Moment) -> Result<(), Failure> {
        let task = self.tasks.get_mut(&id).ok_or(Failure::UnknownTask { task: id })?;
        let Some((_, hook)) = &task.pre else { return self.launch(id, now) };
        let ends = match hook {
            Behaviour::Exits { after, .. } => Some((now.0 + *after, now.1.after(*after))),
            _ => None,
        };
        task.state = State::Starting { ends };
        Ok(())
    }

    fn launch(&mut self, id: TaskId, (instant, at): Moment) -> Result<(), Failure> {
        let task = self.tasks.get_mut(&id).ok_or(Failure::UnknownTask { task: id })?;
        if task.unwanted && task.pre.is_some() {
            return Err(Failure::StoppedEarly { task: id });
        }
        let ends = match &task.behaviour {
            Behaviour::FailsToStart(failure) => return Err(failure.clone()),
            Behaviour::Exits { after, code } => {
                let exit = Exit { code: Some(*code), ..Exit::lost(at.after(*after)) };
                Some((instant + *after, exit))
            }
            Behaviour::Runs | Behaviour::Stubborn | Behaviour::Rejected(_) => None,
        };
        task.started_at = at;
        self.change(id, State::Running { ends });
        self.note(at, id, MockEventKind::Started);
        Ok(())
    }

    /// Records that the pre hook was started, but that the program will not start.
    pub(super) fn refuse(&mut self, id: TaskId, failure: Failure) {
        if let Some(task) = self.tasks.get_mut(&id) {
            task.refusal = Some(failure);
        }
        self.change(id, State::NotStarted);
    }

    /// Marks a task as stopped, so that its program does not start when the pre hook ends.
    pub(super) fn unwant(&mut self, id: TaskId) {
        if let Some(task) = self.tasks.get_mut(&id) {
            task.unwanted = true;
        }
    }

    /// Ends a running program at `instant`; the task ends when its post hook has ended.
    pub(super) fn end(&mut self, id: TaskId, exit: Exit, instant: Instant) {
        let Some(task) = self.tasks.get(&id) else { return };
        if !matches!(task.state, State::Running { .. }) {
            return;
        }
        let (after, code) = match task.post {
            Some((_, Behaviour::Exits { after, code })) => (after, code),
            _ => (Duration::ZERO, 0),
        };
        let exit = Exit { post: (code != 0).then_some(HookEnd::Code(code)), ..exit };
        let state = match after {
            Duration::ZERO => State::Exited(exit),
            _ => State::Outlives { exit, ends: instant + after },
        };
        self.change(id, state);
        self.note(exit.at, id, MockEventKind::Exited(exit));
    }

    fn change(&mut self, id: TaskId, state: State) {
        if let Some(task) = self.tasks.get_mut(&id) {
            task.state = state;
            task.changed.send_replace(());
        }
    }
}
