//! Reads the current state of a task from its run directory. Also waits for the task's program to start, and for
//! the task to end.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use swarm_model::id::TaskId;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::launch_record::LaunchRecord;
use super::process_table::ProcessTable;
use super::processes::{boot_id, kill_all};
use super::record::{self, RunDir, Stage, StartRecord};
use super::report::NotStarted;
use super::{Inner, blocking, files};
use crate::{Exit, Failure, HookEnd, Started};

/// Interval for checking a supervisor that is starting or exiting.
const LOOK_AGAIN: Duration = Duration::from_millis(5);
/// Interval for retries after a system error.
const RETRY: Duration = Duration::from_millis(200);
/// How long to delay reporting a task's end while its machine is shutting down. The daemon exits during the delay,
/// so the cluster does not see a crash. If the machine is not really shutting down and only the supervisor got
/// SIGTERM, the task is replaced after the delay.
const SHUTDOWN_WITHIN: Duration = Duration::from_secs(10);

/// The state of a task.
#[derive(Debug)]
pub(super) enum State {
    /// The task does not exist.
    Unknown,
    /// The task was not started yet.
    Prepared,
    /// The supervisor is in the middle of starting or exiting.
    Between,
    /// The task is running, and `start` records its stage. `supervisor` is a pidfd for the task's supervisor.
    Running { start: StartRecord, supervisor: OwnedFd },
    /// The task has ended.
    Exited(Exit),
    /// The task ended before its program was started.
    NotStarted(NotStarted),
    /// The supervisor is gone and left no exit record.
    Lost { start: Option<StartRecord> },
}

/// Reads the state of a task. The supervisor's lock on the run directory is checked first: if the lock is free,
/// nothing writes to the directory any more.
pub(super) fn look(dir: &RunDir) -> io::Result<State> {
    if !dir.path().exists() {
        return Ok(State::Unknown);
    }
    let locked = dir.is_locked()?;
    match dir.end() {
        Ok(record::End::Exited(exit)) => return Ok(State::Exited(exit)),
        Ok(record::End::NotStarted { not_started }) => return Ok(State::NotStarted(not_started)),
        Err(_missing) => {}
    }
    let start = dir.start();
    Ok(match (locked, start) {
        (true, Ok(start)) => match start.supervisor.open() {
            Some(supervisor) => State::Running { start, supervisor },
            None => State::Between,
        },
        (true, Err(_missing)) => State::Between,
        (false, Ok(start)) => State::Lost { start: Some(start) },
        (false, Err(_damaged)) if dir.was_started() => State::Lost { start: None },
        (false, Err(_missing)) => State::Prepared,
    })
}

/// Waits until the task has ended. If a shutdown of the machine has ended the task, the result is delayed.
pub(super) async fn wait(inner: Arc<Inner>, task: TaskId) -> Exit {
    let End { exit, by_shutdown } = end(inner, task).await;
    if by_shutdown {
        tokio::time::sleep(SHUTDOWN_WITHIN).await;
    }
    exit
}

/// If the machine's shutdown has ended the task, sleeps for `SHUTDOWN_WITHIN`, so that the daemon exits first.
async fn outlast_shutdown(inner: Arc<Inner>, task: TaskId) {
    let looked = blocking(move || Ok(inner.run_dir(task).is_shut_down()));
    if looked.await.unwrap_or(false) {
        tokio::time::sleep(SHUTDOWN_WITHIN).await;
    }
}

/// Waits until the task has ended. Unlike `wait`, this does not delay the result during a shutdown of the machine.
pub(super) async fn ended(inner: Arc<Inner>, task: TaskId) -> Exit {
    end(inner, task).await.exit
}

/// The end of a task.
struct End {
    exit: Exit,
    /// Whether the machine's shutdown has ended the task.
    by_shutdown: bool,
}

async fn end(inner: Arc<Inner>, task: TaskId) -> End {
    if let Some(supervisor) = inner.supervisor_of(task) {
        end_of(supervisor).await;
    }
    loop {
        let looking = Arc::clone(&inner);
        let looked = blocking(move || {
            let dir = looking.run_dir(task);
            let state =
                look(&dir).map_err(|error| Failure::io("inspect the task".to_owned(), error))?;
            if matches!(state, State::Running { .. } | State::Between) {
                return Ok((state, false));
            }
            settle(&looking, task, &state);
            Ok((state, dir.is_shut_down()))
        });
        let (state, by_shutdown) = match looked.await {
            Ok(looked) => looked,
            // The state is unknown, for example because file handles ran out or the disk is failing. That does not
            // mean that the task has ended.
            Err(_unknown) => {
                tokio::time::sleep(RETRY).await;
                continue;
            }
        };
        let exit = match state {
            State::Exited(exit) => exit,
            State::Running { supervisor, .. } => {
                end_of(supervisor).await;
                continue;
            }
            State::Between => {
                tokio::time::sleep(LOOK_AGAIN).await;
                continue;
            }
            State::Lost { start } => {
                let known = start.as_ref().and_then(StartRecord::known_end);
                known.unwrap_or_else(|| inner.lost())
            }
            State::Unknown | State::Prepared | State::NotStarted(_) => inner.lost(),
        };
        return End { exit, by_shutdown };
    }
}

/// Waits until the task's own program has ended.
pub(super) async fn program_end(inner: Arc<Inner>, task: TaskId) -> Exit {
    loop {
        let looking = Arc::clone(&inner);
        let looked = blocking(move || {
            let state = look(&looking.run_dir(task));
            state.map_err(|error| Failure::io("inspect the task".to_owned(), error))
        });
        match looked.await {
            Ok(State::Running { start, .. }) => match (start.known_end(), start.program.open()) {
                (Some(exit), _) => return exit,
                (None, Some(program)) => {
                    end_of(program).await;
                    // The supervisor is about to write the record of the program's end.
                    tokio::time::sleep(LOOK_AGAIN).await;
                }
                (None, None) => tokio::time::sleep(RETRY).await,
            },
            Err(_unknown) => tokio::time::sleep(RETRY).await,
            Ok(_started_or_ended) => return wait(inner, task).await,
        }
    }
}

/// The progress of a start.
enum Progress {
    /// The program is running, or has run.
    Started(Started),
    /// The start cannot continue until the process with this handle has exited.
    Behind(OwnedFd),
    /// The state is changing at this moment: check again shortly.
    Soon,
}

/// Waits until the task's pre hook has ended and its program runs.
pub(super) async fn started(inner: Arc<Inner>, task: TaskId) -> Result<Started, Failure> {
    loop {
        let looking = Arc::clone(&inner);
        let progress = match blocking(move || progress(&looking, task)).await {
            Ok(progress) => progress,
            Err(failure) => {
                outlast_shutdown(inner, task).await;
                return Err(failure);
            }
        };
        match progress {
            Progress::Started(started) => return Ok(started),
            Progress::Behind(hook) => end_of(hook).await,
            Progress::Soon => {}
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

/// Reads the progress of a start. Blocking.
fn progress(inner: &Inner, task: TaskId) -> Result<Progress, Failure> {
    let dir = inner.run_dir(task);
    let failed = |source: io::Error| Failure::at("inspect run directory", dir.path(), source);
    let at = |start: &StartRecord| {
        let pid = start.program.pid.unsigned_abs();
        Progress::Started(Started { pid, at: start.at })
    };
    let state = look(&dir).map_err(failed)?;
    let why = match &state {
        State::Unknown | State::Prepared => return Err(Failure::UnknownTask { task }),
        State::Between => return Ok(Progress::Soon),
        State::Running { start, .. } => {
            return Ok(match (start.stage, start.program.open()) {
                (Stage::Pre, Some(hook)) => Progress::Behind(hook),
                (Stage::Pre, None) => Progress::Soon,
                (Stage::Program | Stage::Post(_), _) => at(start),
            });
        }
        // The start succeeded. `wait` reports the exit status.
        State::Exited(_) => return dir.start().map(|start| at(&start)).map_err(failed),
        State::Lost { start: Some(start) } if start.stage != Stage::Pre => return Ok(at(start)),
        State::Lost { .. } => NotStarted::PreFailed(HookEnd::Lost),
        State::NotStarted(why) => *why,
    };
    settle(inner, task, &state);
    Err(why.into_failure(&dir.launch().map_err(failed)?))
}

/// Waits until the process with this handle has exited.
async fn end_of(process: OwnedFd) {
    #[expect(
        deprecated,
        reason = "an OwnedFd always gives the same open fd; the new call is unsafe"
    )]
    let process = AsyncFd::with_interest(process, Interest::READABLE);
    match process {
        Ok(process) => {
            process.readable().await.ok();
        }
        // No file descriptor is free: check again later.
        Err(_full) => tokio::time::sleep(RETRY).await,
    }
}

/// Cleans up after a task has ended in this `state`: reaps the supervisor, and kills the remaining processes if
/// the task is lost. Blocking.
pub(super) fn settle(inner: &Inner, task: TaskId, state: &State) {
    inner.reap(task);
    if let State::Lost { start } = state {
        if let Ok(launch) = inner.run_dir(task).launch() {
            kill_leftovers(&launch, start.as_ref());
        }
        // If the supervisor could not put the secrets on a private mount, the secrets still exist in this
        // directory.
        files::remove(&inner.secrets_dir(task)).ok();
        inner.config.logs.mark_end(task);
    }
}

/// Kills the remaining processes of a task without a supervisor.
fn kill_leftovers(launch: &LaunchRecord, start: Option<&StartRecord>) {
    if launch.group.kill() {
        return;
    }
    if let Some(start) = start.filter(|start| start.boot_id == boot_id()) {
        kill_all(|| ProcessTable::default().related_processes(start, launch.task));
    }
}
