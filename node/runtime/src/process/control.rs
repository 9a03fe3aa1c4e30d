//! Signals, stops, removes and adopts tasks through their run directories. A task's *run directory* has the
//! records of its launch, start and exit. To *adopt* a task is to take it over from an earlier daemon.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use swarm_model::id::TaskId;
use swarm_model::ordering::OrderBy as _;
use swarm_model::runtime::Signal;

use super::config::{ProcessConfig, TASKS};
use super::launch_record::{LaunchRecord, StopRecord};
use super::processes::{boot_id, send_to};
use super::record::{RunDir, Stage, StartRecord};
use super::volatile::{self, Volatile};
use super::watch::{self, State};
use super::{Inner, blocking, files, network, scratch};
use crate::{Adopted, AdoptedState, Container, Failure, Launch, container};

/// Time limit for the end of a killed task.
const KILL_DEADLINE: Duration = Duration::from_secs(10);
/// How often the state of a task is reread while its supervisor is starting or exiting.
const SETTLE_ROUNDS: u32 = 400;
const SETTLE_PAUSE: rustix::fs::Timespec = rustix::fs::Timespec { tv_sec: 0, tv_nsec: 5_000_000 };
/// Maximum number of attempts to remove a cgroup whose processes are still exiting.
const EMPTY_ROUNDS: u32 = 100;

/// Sends a signal to the program. Blocking.
pub(super) fn signal(inner: &Inner, task: TaskId, signal: Signal) -> Result<(), Failure> {
    let dir = inner.run_dir(task);
    match settled(&dir)? {
        State::Unknown => Err(Failure::UnknownTask { task }),
        State::Running { start, .. } if start.known_end().is_some() => Ok(()),
        State::Running { start, .. } => {
            // A sandbox has no program. Its supervisor ends it once the pod's containers have ended.
            let is_for_supervisor =
                signal == Signal::TERM && dir.launch().is_ok_and(|it| it.is_sandbox());
            let process = if is_for_supervisor { start.supervisor } else { start.program };
            match process.open().map(|program| send_to(&program, signal.number())) {
                // The process has exited in the meantime.
                None | Some(Ok(()) | Err(rustix::io::Errno::SRCH)) => {}
                Some(Err(error)) => {
                    return Err(Failure::io(format!("send {signal}"), error.into()));
                }
            }
            if signal == Signal::KILL {
                // Thaw the task. With cgroup v1, a frozen process cannot exit. With v2, the post hook would start
                // frozen.
                thaw(&dir);
            }
            Ok(())
        }
        State::Prepared
        | State::Between
        | State::Exited(_)
        | State::NotStarted(_)
        | State::Lost { .. } => Ok(()),
    }
}

/// Thaws a paused task, so that it can end. Blocking.
fn thaw(dir: &RunDir) {
    if let Some(paused) = dir.launch().ok().filter(LaunchRecord::is_paused) {
        // If this fails, a stop kills the task after its grace period.
        paused.group.set_frozen(false).ok();
    }
}

/// Stops the task: sends its stop signal first, and kills the task after the grace period.
pub(super) async fn stop(
    inner: Arc<Inner>,
    task: TaskId,
    polite: Signal,
    grace: Duration,
) -> Result<(), Failure> {
    let sending = Arc::clone(&inner);
    blocking(move || {
        let dir = sending.run_dir(task);
        // Mark the task as unwanted before looking for its process. The supervisor works in the opposite order: it
        // records the process first and then checks the mark. One side therefore always notices the other.
        dir.unwant().map_err(|source| Failure::at("stop a task in", dir.path(), source))?;
        signal(&sending, task, polite)?;
        thaw(&dir);
        Ok(())
    })
    .await?;
    let ended = watch::ended(Arc::clone(&inner), task);
    if tokio::time::timeout(grace, ended).await.is_ok() {
        return Ok(());
    }
    let killing = Arc::clone(&inner);
    let cleanup_time = blocking(move || kill(&killing, task)).await?;
    let ended = tokio::time::timeout(KILL_DEADLINE + cleanup_time, watch::ended(inner, task));
    ended.await.map(drop).map_err(|_late| Failure::Unkillable { task })
}

/// Kills the program. Returns the time that the supervisor may still need to stop the sidecars and run the post
/// hook. Blocking.
fn kill(inner: &Inner, task: TaskId) -> Result<Duration, Failure> {
    signal(inner, task, Signal::KILL)?;
    let Ok(launch) = inner.run_dir(task).launch() else { return Ok(Duration::ZERO) };
    let cleanup_time = launch.cleanup_time();
    if cleanup_time.is_zero() {
        // The supervisor would kill the other processes once the program is gone, but killing the group now is
        // faster.
        launch.group.kill();
    }
    Ok(cleanup_time)
}

/// Removes everything of the task except its logs. Blocking.
pub(super) fn remove(inner: &Inner, task: TaskId) -> Result<(), Failure> {
    release(inner, task, container::remove)
}

/// Removes everything of the task except its logs and its scratch data. Blocking.
pub(super) fn reset(inner: &Inner, task: TaskId) -> Result<(), Failure> {
    release(inner, task, scratch::keep_only)
}

/// Releases what an ended run holds on the machine, and then calls `clear` with the run directory.
fn release(inner: &Inner, task: TaskId, clear: fn(&Path) -> io::Result<()>) -> Result<(), Failure> {
    let dir = inner.run_dir(task);
    let state = settled(&dir)?;
    match state {
        State::Running { .. } | State::Between => return Err(Failure::StillRunning { task }),
        State::Unknown => return Ok(()),
        State::Prepared | State::Exited(_) | State::NotStarted(_) | State::Lost { .. } => {
            watch::settle(inner, task, &state);
        }
    }
    let failed = |source: io::Error| Failure::at("remove run directory", dir.path(), source);
    let mut secrets = inner.secrets_dir(task);
    if let Ok(launch) = dir.launch() {
        if dir.is_shared() {
            network::disconnect(&launch);
        }
        // An earlier daemon may have used another directory.
        secrets = launch.secrets.map_or(secrets, |secrets| secrets.dir);
        let mut removed = launch.group.remove();
        for _round in 0..EMPTY_ROUNDS {
            if removed.is_ok() {
                break;
            }
            rustix::event::poll(&mut [], Some(&SETTLE_PAUSE)).ok();
            removed = launch.group.remove();
        }
        removed.map_err(|source| Failure::io("remove the task's cgroup".to_owned(), source))?;
    }
    let _pinned = volatile::pin();
    Volatile::of(&inner.config, task).remove().map_err(failed)?;
    files::clear(&inner.files_dir(task)).map_err(failed)?;
    files::clear(&secrets).map_err(failed)?;
    // The run directory is removed last, so that an interrupted removal can be repeated.
    clear(dir.path()).map_err(failed)
}

/// Stops a task with the stop signal and the grace period from its launch record.
pub(super) async fn end(inner: Arc<Inner>, task: TaskId) -> Result<(), Failure> {
    let looking = Arc::clone(&inner);
    let record = blocking(move || Ok(looking.run_dir(task).launch().ok())).await?;
    let how = record.and_then(|launch| launch.stop).unwrap_or_default();
    stop(inner, task, how.signal, how.grace()).await
}

/// Stops every running task because the machine is shutting down. The next daemon starts the tasks again.
pub(super) async fn shut_down(inner: Arc<Inner>) -> Result<(), Failure> {
    let looking = Arc::clone(&inner);
    let running = blocking(move || note_shutdown(&looking)).await?;
    let ends = running.into_iter().map(|task| {
        let ended = end(Arc::clone(&inner), task);
        async move {
            if let Err(error) = ended.await {
                tracing::warn!(task_id = %task, %error, "cannot stop the task before the machine's shutdown");
            }
        }
    });
    futures::future::join_all(ends).await;
    Ok(())
}

/// Marks every running task as ended by the machine's shutdown, and returns these tasks. Blocking.
fn note_shutdown(inner: &Inner) -> Result<Vec<TaskId>, Failure> {
    let mut found = Vec::new();
    for task in known(inner)? {
        let dir = inner.run_dir(task);
        let State::Running { start, .. } = settled(&dir)? else { continue };
        if start.known_end().is_none() {
            // If the disk is full, the mark is missing, and the task is later treated as if it had ended by
            // itself.
            dir.note_shutdown().ok();
        }
        found.push(task);
    }
    Ok(found)
}

/// Completes the record of an adopted task if the task was started by an older daemon that wrote no
/// [`StopRecord`]. Blocking.
pub(super) fn resume(inner: &Inner, launch: &Launch) -> Result<(), Failure> {
    let dir = inner.run_dir(launch.task);
    let failed =
        |source: io::Error| Failure::at("complete the launch record in", dir.path(), source);
    let record = dir.launch().map_err(failed)?;
    if record.stop.is_some() {
        return Ok(());
    }
    let stop = Some(StopRecord::of(launch));
    let _pinned = volatile::pin();
    dir.write_launch(&LaunchRecord { stop, ..record }).map_err(failed)
}

/// All tasks that have a run directory. Blocking.
pub(super) fn known(inner: &Inner) -> Result<Vec<TaskId>, Failure> {
    let root = &inner.config.root;
    tasks_in(root).map_err(|source| Failure::at("read task directory", root, source))
}

pub(super) fn tasks_in(root: &Path) -> io::Result<Vec<TaskId>> {
    let entries = match fs::read_dir(root) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut found = Vec::new();
    for entry in entries {
        found.extend(entry?.file_name().to_str().and_then(|name| name.parse::<TaskId>().ok()));
    }
    Ok(found)
}

/// The containers of all tasks that have a run directory in this data directory, whatever the state of their
/// programs. Includes the containers of hooks and sidecars. Blocks on the disk.
///
/// # Errors
/// When the record of a task cannot be read. The error contains its path.
pub fn containers(data_dir: &Path) -> io::Result<Vec<Container>> {
    let (root, mut found) = (data_dir.join(TASKS), Vec::new());
    for task in tasks_in(&root)? {
        let path = root.join(task.to_string());
        match RunDir::new(path.clone()).launch() {
            Ok(launch) if launch.is_sandbox() => {}
            Ok(launch) => found.extend(launch.containers()),
            // The run directory is not complete yet, or was just removed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                return Err(io::Error::new(error.kind(), format!("{}: {error}", path.display())));
            }
        }
    }
    Ok(found)
}

/// Moves the specs of all existing tasks from the disk to memory, when a node is encrypted. Blocks on the disk.
///
/// # Errors
/// Errors of the disk. The tasks are unharmed, and the call can be repeated.
pub fn move_to_memory(config: &ProcessConfig) -> io::Result<()> {
    let tasks = tasks_in(&config.root)?;
    tasks.into_iter().try_for_each(|task| Volatile::of(config, task).move_to_memory())
}

/// Finds every task of earlier daemon processes. Blocking.
pub(super) fn adopt(inner: &Inner) -> Result<Vec<Adopted>, Failure> {
    let mut found = Vec::new();
    for task in known(inner)? {
        if let Some(state) = adopt_one(inner, task)? {
            found.push(Adopted { task, state });
        }
    }
    found.order_by_key(|adopted| adopted.task);
    Ok(found)
}

fn adopt_one(inner: &Inner, task: TaskId) -> Result<Option<AdoptedState>, Failure> {
    let dir = inner.run_dir(task);
    let state = settled(&dir)?;
    // The helper of a snapshot's freeze may have been killed together with the daemon. The holder of a lease
    // ends its own freeze.
    if let Some(left) = dir.launch().ok().filter(|it| it.kept().is_none() && it.group.is_frozen())
        && !super::lease::holder::exists(&dir)
    {
        left.group.set_frozen(false).ok();
    }
    Ok(match &state {
        State::Exited(_) | State::Lost { .. } | State::NotStarted(_) if dir.is_shut_down() => {
            watch::settle(inner, task, &state);
            Some(AdoptedState::Lost { rebooted: true })
        }
        State::Running { start, .. } if start.stage == Stage::Pre => Some(AdoptedState::Starting),
        State::NotStarted(_) => Some(AdoptedState::Starting),
        State::Running { start: StartRecord { stage: Stage::Post(exit), .. }, .. } => {
            Some(AdoptedState::Outlives(*exit))
        }
        State::Running { start, .. } => Some(AdoptedState::Running {
            pid: start.program.pid.unsigned_abs(),
            started_at: start.at,
        }),
        State::Exited(exit) => Some(AdoptedState::Exited(*exit)),
        State::Lost { start } => {
            watch::settle(inner, task, &state);
            let rebooted = start.as_ref().is_none_or(|start| start.boot_id != boot_id());
            let known = start.as_ref().and_then(StartRecord::known_end);
            Some(known.map_or(AdoptedState::Lost { rebooted }, AdoptedState::Exited))
        }
        // The run cannot simply be started now, because the files that were prepared for it (`/run`, cgroups) may
        // be gone. Scratch data remain only if the task has run before.
        State::Prepared => match reset(inner, task) {
            Ok(()) => dir.path().exists().then_some(AdoptedState::Lost { rebooted: true }),
            Err(error) => {
                tracing::warn!(task_id = %task, %error, "cannot remove the files of a task that never \
                    started");
                None
            }
        },
        State::Unknown => None,
        // On a slow machine, a supervisor can take long to start or to exit.
        State::Between => Some(AdoptedState::Starting),
    })
}

/// Reads the task's state from its run directory once.
pub(super) fn look(dir: &RunDir) -> Result<State, Failure> {
    watch::look(dir).map_err(|source| Failure::at("inspect run directory", dir.path(), source))
}

/// Rereads the state until the supervisor is no longer starting or exiting.
pub(super) fn settled(dir: &RunDir) -> Result<State, Failure> {
    for _round in 0..SETTLE_ROUNDS {
        match look(dir)? {
            State::Between => rustix::event::poll(&mut [], Some(&SETTLE_PAUSE)).ok(),
            state => return Ok(state),
        };
    }
    look(dir)
}
