//! A task with several programs: init containers, a pre hook, its own program, sidecars, a post hook.
//!
//! All these programs are children of the task's supervisor, and run in the same cgroup and namespaces. The
//! supervisor stays single-threaded, since it may fork at any time.

mod output;
pub(super) mod sandbox;
mod shared_namespaces;
mod sidecars;

use std::fs::File;
use std::io;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitStatus};
use rustix::termios::isatty;
use swarm_model::runtime::Namespace;
use swarm_model::units::Timestamp;

use self::output::{Ends, Output};
use self::shared_namespaces::SharedNamespaces;
use self::sidecars::Sidecar;
use super::children::{Children, Wake};
use super::fork::{self, SpawnOptions};
use super::isolate::{self, Init};
use super::launch_record::{CompanionRecord, Inside, LaunchRecord};
use super::processes::{ProcessRef, end_others, now};
use super::record::{End, RunDir, Stage, StartRecord};
use super::report::{NotStarted, Report, StartError, Step};
use super::shutdown::Shutdown;
use super::supervised_task::{SupervisedTask, exit, open_log, record_start, tell, wall_clock};
use super::{network, resolve, spawn};
use crate::container::{self, terminal_path};
use crate::{Exit, HookEnd};

/// A task with several programs, and the data that they share.
struct Staged<'a> {
    dir: &'a RunDir,
    launch: LaunchRecord,
    children: Children,
    output: Output,
    shared: Option<SharedNamespaces>,
    sidecars: Vec<Sidecar>,
    /// The process that gets the stop signal: the pre hook or the program; `None` after that process has exited.
    foremost: Option<Pid>,
    shutdown: Shutdown,
    /// Whether the daemon has been told that one of the task's programs has started. If so, the task's end must be
    /// recorded in the run directory.
    is_told: bool,
}

/// Runs the whole task. Returns an error if nothing was started. All other outcomes are recorded in the run
/// directory `dir`.
pub(super) fn run(
    dir: &RunDir,
    children: Children,
    task: SupervisedTask,
) -> Result<io::Result<()>, StartError> {
    let SupervisedTask { mut launch, log, exit_file } = task;
    let names = launch.companions().map(|(name, _apart)| name);
    let on_terminal = launch.inside.as_ref().is_some_and(|inside| inside.spec.tty);
    let has_init = launch.inside.as_ref().is_some_and(|inside| inside.spec.init);
    let init_output = has_init.then(container::InitOutput::new).transpose();
    let init_output = init_output.map_err(|error| Step::Log.failed(&error.into()))?;
    let output = Output::open(&launch, log, on_terminal, init_output.as_ref(), names)
        .map_err(|error| Step::Log.failed(&error))?;
    let terminal = on_terminal.then(|| terminal_path(&output.own().stdout).ok()).flatten();
    let shared = SharedNamespaces::make(&launch, terminal.as_deref(), init_output.as_ref())?;
    // Drop the contents of configs and secrets from memory. They are no longer needed, because later containers
    // get these files from the container that was just set up.
    launch.inside.as_mut().map(Inside::forget);
    let shutdown = Shutdown::new(launch.stop.unwrap_or_default());
    let (sidecars, foremost, is_told) = (Vec::new(), None, false);
    let mut task =
        Staged { dir, launch, children, output, shared, sidecars, foremost, shutdown, is_told };
    let end = task.live();
    Ok(task.end(end, exit_file))
}

impl Staged<'_> {
    fn live(&mut self) -> Result<Exit, NotStarted> {
        for (place, init) in self.launch.inits.clone().iter().enumerate() {
            let pipes = self.launch.sidecars.len() + place;
            self.before(init, Some(pipes)).map_err(|why| why.of_init(place))?;
        }
        if let Some(pre) = self.launch.pre.clone() {
            self.before(&pre, None)?;
        }
        self.add_sidecars()?;
        let program = self.start()?;
        let status = self.attend(program);
        let exit = exit(&self.launch, status, wall_clock());
        self.foremost = None;
        self.shutdown.program_ended();
        if self.launch.has_cleanup() {
            self.note_end(exit);
            self.stop_sidecars();
        }
        let post = self.launch.post.clone().and_then(|post| self.after(&post, exit).err());
        Ok(Exit { post, ..exit })
    }

    /// Runs the pre hook or an init container. An init container writes to its own pipes, and its lines are
    /// prefixed with its name in the log. `pipes` is the index of these pipes, or `None` for the pre hook.
    fn before(&mut self, hook: &CompanionRecord, pipes: Option<usize>) -> Result<(), NotStarted> {
        self.check_wanted()?;
        let launch = self.launch.with(hook, &[]);
        let ends = pipes.and_then(|it| self.output.beside(it)).unwrap_or(self.output.own());
        let child = self.spawn(&launch, ends).map_err(NotStarted::PreHook)?;
        if pipes.is_some() {
            self.record_companion(hook.name(), child);
        }
        self.record(child, Stage::Pre)?;
        self.tell(&Report::Starting);
        // The daemon may be stopping the task at this moment. The stop cannot be missed: either the daemon has
        // seen the hook's record, or this check sees that the daemon has marked the task as unwanted.
        self.check_wanted()?;
        let ended = self.finish(child, hook);
        self.foremost = None;
        if let Some(ends) = pipes.and_then(|it| self.output.beside(it)) {
            ends.end_lines();
        }
        // Check again, because a hook that got the stop signal may still exit successfully.
        self.check_wanted()?;
        ended.map_err(NotStarted::PreFailed)?;
        if self.has_program()? { Ok(()) } else { Err(NotStarted::Missing) }
    }

    /// Whether the program exists as seen by the task. The task may have its own mounts, so the check runs in a
    /// fork that has joined the task's namespaces.
    fn has_program(&self) -> Result<bool, NotStarted> {
        let launch = &self.launch;
        if launch.inside.is_some() {
            // The program is looked up in the image when it starts.
            return Ok(true);
        }
        let look = || {
            let name = launch.arguments.first().map_or("", String::as_str);
            resolve::in_task(name, &launch.env, &launch.workdir).is_ok()
        };
        let Some(shared) = &self.shared else { return Ok(look()) };
        let failed = |error: io::Error| NotStarted::Program(Step::Fork.failed(&error));
        let door = shared.door().map_err(failed)?;
        let Some(child) = fork::fork().map_err(failed)? else {
            // If joining the namespaces fails, count the program as found. Starting the program then fails too,
            // and reports the reason.
            let joined = isolate::share(&launch.namespaces, &door)
                .and_then(|()| network::share(launch, &door));
            let is_there = joined.is_err() || look();
            fork::leave(i32::from(!is_there))
        };
        let status = self.children.end_of(child, None);
        Ok(status.and_then(WaitStatus::exit_status) != Some(1))
    }

    /// Starts the program.
    fn start(&mut self) -> Result<Pid, NotStarted> {
        let program = self.spawn(&self.launch, self.output.own()).map_err(NotStarted::Program)?;
        let at = self.record(program, Stage::Program)?;
        if self.launch.has_pre() {
            self.check_wanted()?;
        }
        self.tell(&Report::Started { pid: program.as_raw_pid().unsigned_abs(), at });
        Ok(program)
    }

    /// Starts the sidecars.
    fn add_sidecars(&mut self) -> Result<(), NotStarted> {
        let (group, now) = (&self.launch.group, now());
        let records = self.launch.sidecars.iter().cloned();
        let sidecars = records.map(|record| Sidecar::new(record, group, now));
        let sidecars = sidecars.collect::<io::Result<_>>();
        self.sidecars =
            sidecars.map_err(|error| NotStarted::Program(Step::Group.failed(&error)))?;
        self.start_sidecars();
        Ok(())
    }

    /// Starts the sidecars that are due.
    fn start_sidecars(&mut self) {
        for place in 0..self.sidecars.len() {
            let sidecar = &self.sidecars[place];
            if sidecar.due().is_none_or(|due| due > now()) {
                continue;
            }
            let name = sidecar.record.name();
            let mark = [(sidecars::MARK, name.to_owned())];
            let launch = LaunchRecord {
                group: sidecar.part.group.clone(),
                ..self.launch.with(&sidecar.record, &mark)
            };
            let ends = self.output.beside(place).unwrap_or(self.output.own());
            match self.spawn(&launch, ends) {
                Ok(pid) => {
                    self.record_companion(name, pid);
                    self.sidecars[place].started(pid, now());
                }
                Err(error) => {
                    let why = error.into_failure(&launch).to_line();
                    self.end_sidecar(place, &format!("was not started ({why})"));
                }
            }
        }
    }

    /// Waits for the program to exit, and restarts sidecars in the meantime.
    fn attend(&mut self, program: Pid) -> Option<WaitStatus> {
        loop {
            self.start_sidecars();
            let due = self.sidecars.iter().filter_map(Sidecar::due).min();
            match self.next(due) {
                Some((ended, status)) if ended == program => return Some(status),
                Some((ended, status)) => {
                    let is_it = |sidecar: &Sidecar| sidecar.pid() == Some(ended);
                    // Any other process is an orphan of the task.
                    if let Some(place) = self.sidecars.iter().position(is_it) {
                        self.sidecars[place].clear(ended);
                        self.end_sidecar(place, &sidecars::how(status));
                    }
                }
                // The supervisor has no children. This cannot happen before the program has been reaped.
                None if due.is_none() => return None,
                None => {}
            }
        }
    }

    /// Waits until a child exits, or until `until`. If the log writer exits, it is replaced at once.
    fn next(&mut self, until: Option<Instant>) -> Option<(Pid, WaitStatus)> {
        let next = loop {
            let wake = [until, self.shutdown.due()].into_iter().flatten().min();
            match self.children.next(wake) {
                Wake::Ended(ended, status) => break Some((ended, status)),
                Wake::Terminated(reach) => self.shutdown.begin(self.dir, self.foremost, reach),
                Wake::Late if wake == until => break None,
                Wake::Late => self.shutdown.enforce(self.foremost),
                Wake::Childless => break None,
            }
        };
        self.tend();
        next
    }

    fn tend(&mut self) {
        if !self.output.is_stuck() {
            return;
        }
        let is_alone = self.launch.namespaces.contains(&Namespace::Pid);
        if is_alone {
            // Start the log writer outside of the task's pid namespace, so that the writer is not killed together
            // with that namespace. If leaving the namespace fails, start the writer anyway, inside the namespace.
            Init::let_go().ok();
        }
        self.output.go_on(|| open_log(&self.launch));
        if let Some(shared) = self.shared.as_ref().filter(|_shared| is_alone) {
            shared.share_pids();
        }
    }

    /// Records how a sidecar ended, and when it is restarted.
    fn end_sidecar(&mut self, place: usize, how: &str) {
        let sidecar = &mut self.sidecars[place];
        let pause = sidecar.ended(now());
        let when = if pause.is_zero() { "at once".to_owned() } else { format!("in {pause:?}") };
        if let Some(ends) = self.output.beside(place) {
            ends.end_lines();
        }
        let name = sidecar.record.name();
        self.output.note(&format!("sidecar {name} {how}; it is started again {when}"));
    }

    /// Stops the sidecars: sends them SIGTERM, waits up to their grace period, then kills all remaining processes
    /// of the task.
    fn stop_sidecars(&mut self) {
        self.sidecars.iter().for_each(Sidecar::stop);
        let deadline = |it: &Sidecar| Some((it.pid()?, now() + self.launch.grace_of(&it.record)));
        let mut left: Vec<(Pid, Instant)> = self.sidecars.iter().filter_map(deadline).collect();
        while let Some(until) = left.iter().map(|(_pid, until)| *until).max()
            && let Some((ended, _status)) = self.next(Some(until))
        {
            left.retain(|(pid, _until)| *pid != ended);
        }
        self.clear();
    }

    /// Writes the result of the program to the disk, in case the end of the task is never recorded.
    fn note_end(&self, exit: Exit) {
        let post = self.launch.post.as_ref().map(|_unseen| HookEnd::Lost);
        if let Ok(start) = self.dir.start() {
            let stage = Stage::Post(Exit { post, ..exit });
            // If this fails, the result is lost only if the supervisor is also killed before it records the end.
            self.dir.write_start(&StartRecord { stage, ..start }).ok();
        }
    }

    /// Runs the post hook.
    fn after(&mut self, hook: &CompanionRecord, exit: Exit) -> Result<(), HookEnd> {
        let word = |number: Option<i32>| number.map_or_else(String::new, |it| it.to_string());
        let how = [("SWARM_EXIT_CODE", word(exit.code)), ("SWARM_EXIT_SIGNAL", word(exit.signal))];
        let launch = self.launch.with(hook, &how);
        let child = self
            .spawn(&launch, self.output.own())
            .map_err(|StartError { errno, .. }| HookEnd::NotExecuted(errno))?;
        self.finish(child, hook)
    }

    /// Waits for a hook to exit, up to the hook's time limit, and kills everything that the hook has started.
    fn finish(&mut self, child: Pid, hook: &CompanionRecord) -> Result<(), HookEnd> {
        let until = now() + Duration::from_millis(hook.timeout_ms);
        let status = loop {
            match self.next(Some(until)) {
                Some((ended, status)) if ended == child => break Some(status),
                Some(_other) => {}
                None => break None,
            }
        };
        self.clear();
        let status = status.ok_or(HookEnd::Late(hook.timeout_ms))?;
        let killed = status.terminating_signal() == Some(Signal::KILL.as_raw());
        match (status.exit_status(), status.terminating_signal()) {
            (Some(0), _) => Ok(()),
            (Some(code), _) => Err(HookEnd::Code(code)),
            _ if killed && self.launch.group.had_oom_kill() => Err(HookEnd::OutOfMemory),
            (None, signal) => Err(signal.map_or(HookEnd::Lost, HookEnd::Signal)),
        }
    }

    /// Kills all processes of the task, except the helper processes that the task's programs share.
    fn clear(&mut self) {
        let keeper = self.shared.as_ref().map(SharedNamespaces::keeper);
        let spared: Vec<Pid> = keeper.into_iter().chain([self.output.writer()]).collect();
        end_others(&spared, || self.launch.group.clear());
        self.tend();
    }

    fn spawn(&self, launch: &LaunchRecord, ends: &Ends) -> Result<Pid, StartError> {
        let failed = |error: io::Error| Step::Fork.failed(&error);
        let (stdout, stderr) = ends.again().map_err(failed)?;
        let beside =
            self.shared.as_ref().map(SharedNamespaces::door).transpose().map_err(failed)?;
        let mut first = false;
        if let Some(inside) = &launch.inside {
            first = !inside.spec.init;
            if inside.is_beside {
                container::prepare_anew(&inside.dir, &inside.spec)
                    .map_err(|error| Step::Isolate.failed(&error))?;
            }
        }
        // Sidecars always have pipes, never a terminal.
        let terminal = isatty(&stdout);
        let stdin = if terminal { Some(&stdout) } else { ends.stdin.as_ref() };
        let stdin = stdin.map(|stdin| stdin.try_clone()).transpose().map_err(failed)?;
        let options = SpawnOptions { stdin, stdout, stderr, terminal, copy: None, beside, first };
        spawn::spawn(launch, options)
    }

    /// Records the running process on disk. A process without a record must not run, because no daemon could adopt
    /// it.
    fn record(&mut self, child: Pid, stage: Stage) -> Result<Timestamp, NotStarted> {
        self.foremost = Some(child);
        let at = wall_clock();
        let recorded = record_start(self.dir, child, at, stage);
        recorded.map_err(|error| NotStarted::Program(Step::Record.failed(&error)))?;
        Ok(at)
    }

    /// Records the process of a sidecar or init container. If recording fails, the container still runs, but
    /// `exec` cannot enter it.
    fn record_companion(&self, name: &str, child: Pid) {
        if let Some(process) = ProcessRef::of(child) {
            self.dir.write_companion(name, process).ok();
        }
    }

    fn check_wanted(&self) -> Result<(), NotStarted> {
        if self.dir.is_wanted() { Ok(()) } else { Err(NotStarted::Stopped) }
    }

    /// Reports to the daemon, which waits only for the first report.
    fn tell(&mut self, report: &Report) {
        if !self.is_told {
            tell(report);
            self.is_told = true;
        }
    }

    /// Kills the remaining processes, and records the end.
    fn end(mut self, end: Result<Exit, NotStarted>, exit_file: File) -> io::Result<()> {
        drop(self.shared.take());
        end_others(&[self.output.writer()], || self.launch.group.kill());
        // Replace the log writer if it has exited, because the output in the pipes still has to be written to the
        // log.
        self.tend();
        let Self { dir, launch, children, output, mut shutdown, is_told, .. } = self;
        output.close(&children);
        shutdown.finish(dir, &children);
        // The cgroup is empty now. If the kernel does not allow its removal yet, the daemon tries again when it
        // removes the task.
        launch.group.remove().ok();
        match end {
            Ok(exit) => dir.write_end(exit_file, &End::Exited(exit)),
            Err(not_started) if is_told => {
                dir.write_end(exit_file, &End::NotStarted { not_started })
            }
            Err(not_started) => {
                tell(&Report::Failed(not_started));
                Err(io::ErrorKind::Other.into())
            }
        }
    }
}
