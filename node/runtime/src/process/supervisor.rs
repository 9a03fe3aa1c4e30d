//! The supervisor: a small process that starts one task's program, stores the program's output, reaps the program
//! and records the result. The supervisor outlives the daemon.
//!
//! The daemon reads the supervisor's files, and sends signals directly to the program. The supervisor itself
//! reacts only to SIGTERM, by stopping its task. The supervisor has no async runtime, and has only one thread
//! until the program runs. The module `staged` handles tasks with several programs, such as hooks or sidecars.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::mpsc::Receiver;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::Pid;
use swarm_model::runtime::Namespace;
use swarm_model::units::Timestamp;

use super::children::{Children, Wake};
use super::console::Console;
use super::fork::SpawnOptions;
use super::isolate::Init;
use super::launch_record::LaunchRecord;
use super::processes::end_tree;
use super::record::{End, RunDir, Stage};
use super::report::{NotStarted, Report, StartError, Step};
use super::shutdown::Shutdown;
use super::supervised_task::{
    DRAIN, Origin, SupervisedTask, TERMINAL_SIZE, detach, exit, kill_from_outside, protect,
    record_start, tell, wall_clock,
};
use super::terminal::{self, Terminal};
use super::{pump, spawn, staged};

/// The first argument that makes this binary run as a supervisor. The second argument is the run directory, which
/// holds the supervisor's files.
pub(super) const ARGUMENT: &str = "task-supervisor";
/// The supervisor's process name. It differs from the daemon's, so that `killall swarm` does not kill the
/// supervisor.
const NAME: &std::ffi::CStr = c"task-supervisor";

/// The entry point of a supervisor that the daemon executes directly. Other supervisors are forked from a helper
/// process, the zygote. The first of `arguments` is the run directory.
pub(super) fn run(mut arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let Some(dir) = arguments.next() else { return ExitCode::from(2) };
    protect();
    supervise(PathBuf::from(dir), Origin::Executed)
}

/// Supervises the task of the run directory `dir`. Standard input is the file descriptor that holds the
/// directory's lock. One [`Report`] is written to standard output.
pub(super) fn supervise(dir: PathBuf, origin: Origin) -> ExitCode {
    let dir = RunDir::new(dir);
    let children = Children::watch();
    detach(NAME);
    let task = SupervisedTask::take(&dir, origin);
    let secrets = task.as_ref().ok().and_then(|task| task.launch.secrets.clone());
    let supervised = match task {
        Ok(task) if task.launch.is_sandbox() => staged::sandbox::run(&dir, &children, task),
        Ok(task) if task.launch.is_staged() => staged::run(&dir, children, task),
        Ok(task) => start(&dir, task).map(|running| {
            let pid = running.program.as_raw_pid().unsigned_abs();
            tell(&Report::Started { pid, at: running.at });
            await_end(&dir, &children, running)
        }),
        Err(error) => Err(error),
    };
    if let Some(secrets) = secrets {
        secrets.clear();
    }
    match supervised {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(_unrecorded)) => ExitCode::FAILURE,
        Err(error) => {
            tell(&Report::Failed(NotStarted::Program(error)));
            ExitCode::FAILURE
        }
    }
}

/// A started program.
struct Running {
    program: Pid,
    at: Timestamp,
    launch: LaunchRecord,
    /// The first process of the task's pid namespace.
    init: Option<Init>,
    exit_file: File,
    output: Receiver<()>,
}

fn start(dir: &RunDir, task: SupervisedTask) -> Result<Running, StartError> {
    let SupervisedTask { mut launch, log, exit_file } = task;
    let at = |step: Step| move |error: io::Error| step.failed(&error);
    let asks = launch.namespaces.contains(&Namespace::Pid);
    let init = asks.then(Init::start).transpose().map_err(at(Step::Isolate))?;
    let (stdout, stderr, mut options) = wire(&launch).map_err(at(Step::Fork))?;
    let terminal = options.terminal.then_some(&stdout);
    let (console, stdin) = Console::open(&launch, terminal).map_err(at(Step::Kept))?;
    options.stdin = options.stdin.or(stdin);
    let program = match spawn::spawn(&launch, options) {
        Ok(program) => program,
        Err(error) => {
            console.into_iter().for_each(Console::close);
            return Err(error);
        }
    };
    if let Some(inside) = &mut launch.inside {
        inside.forget();
    }
    let now = wall_clock();
    let recorded = init
        .as_ref()
        .map_or(Ok(()), |_inside| Init::let_go())
        .and_then(|()| record_start(dir, program, now, Stage::Program))
        .and_then(|()| watch_owner(dir, &launch))
        .and_then(|()| pump::start(stdout, stderr, log, console));
    match recorded {
        Ok(output) => Ok(Running { program, at: now, launch, init, exit_file, output }),
        Err(error) => {
            // Without a record, no daemon could adopt the program, so kill the program.
            drop(init);
            end_tree(|| launch.group.kill());
            Err(Step::Record.failed(&error))
        }
    }
}

/// Starts a thread that kills the task when its owner exits, if the task has an owner.
fn watch_owner(dir: &RunDir, launch: &LaunchRecord) -> io::Result<()> {
    let Some(owner) = launch.owner else { return Ok(()) };
    let (dir, group) = (dir.clone(), launch.group.clone());
    let watch = move || {
        if let Some(owner) = owner.open() {
            retry_on_intr(|| poll(&mut [PollFd::new(&owner, PollFlags::IN)], None)).ok();
        }
        kill_from_outside(&dir, &group);
    };
    std::thread::Builder::new().name("owner".into()).spawn(watch).map(drop)
}

/// Creates the pipes for the program's standard output and standard error. Returns their read ends, and spawn
/// options that contain their write ends. For a program with a terminal, the first descriptor is the terminal's
/// master.
fn wire(launch: &LaunchRecord) -> io::Result<(OwnedFd, OwnedFd, SpawnOptions)> {
    let (copy, beside, first) = (None, None, launch.inside.is_some());
    let (errors, stderr) = pipe_with(PipeFlags::CLOEXEC)?;
    if launch.inside.as_ref().is_some_and(|inside| inside.spec.tty) {
        let Terminal { master, slave } = terminal::open(TERMINAL_SIZE, None)?;
        let (stdin, stdout, stderr) = (Some(slave.try_clone()?), slave.try_clone()?, slave);
        let options = SpawnOptions { stdin, stdout, stderr, terminal: true, copy, beside, first };
        return Ok((master, errors, options));
    }
    let (output, stdout) = pipe_with(PipeFlags::CLOEXEC)?;
    let options =
        SpawnOptions { stdin: None, stdout, stderr, terminal: false, copy, beside, first };
    Ok((output, errors, options))
}

/// Waits for the program to exit, kills the task's remaining processes, and records the result.
fn await_end(dir: &RunDir, children: &Children, running: Running) -> io::Result<()> {
    let program = running.program;
    let mut shutdown = Shutdown::new(running.launch.stop.unwrap_or_default());
    let status = loop {
        match children.next(shutdown.due()) {
            Wake::Ended(pid, status) if pid == program => break Some(status),
            // An orphan of the task has exited.
            Wake::Ended(..) => {}
            Wake::Terminated(reach) => shutdown.begin(dir, Some(program), reach),
            Wake::Late => shutdown.enforce(Some(program)),
            // The supervisor has no children. This cannot happen before the program has been reaped.
            Wake::Childless => break None,
        }
    };
    let at = wall_clock();
    shutdown.program_ended();
    drop(running.init);
    end_tree(|| running.launch.group.kill());
    running.output.recv_timeout(DRAIN).ok();
    let exit = exit(&running.launch, status, at);
    // The task's cgroup is empty now. If the kernel does not allow its removal yet, the daemon's `remove` tries
    // again.
    running.launch.group.remove().ok();
    shutdown.finish(dir, children);
    dir.write_end(running.exit_file, &End::Exited(exit))
}
