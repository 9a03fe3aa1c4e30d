//! The task that a supervisor runs: the task's files and records, and the supervisor's reports to the daemon.

use std::fs::{self, File};
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use rustix::event::{Timespec, poll};
use rustix::process::{Pid, Signal, WaitStatus, getpid, set_child_subreaper};
use swarm_model::clock::Clock;
use swarm_model::units::Timestamp;

use super::container_dirs::KeptDir;
use super::fork;
use super::launch_record::LaunchRecord;
use super::processes::{ProcessRef, boot_id};
use super::record::{RunDir, Stage, StartRecord};
use super::report::{Report, StartError, Step};
use crate::chunk::Size;
use crate::logs::LogWriter;
use crate::{Exit, container};

/// Time limit for reading the remaining output after the task has ended. A process outside of the task may keep
/// the pipe open.
pub(super) const DRAIN: Duration = Duration::from_secs(2);

/// The terminal size for a program that has no user attached.
pub(super) const TERMINAL_SIZE: Size = Size { rows: 24, columns: 80 };

/// How a supervisor was started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// Executed by the daemon.
    Executed,
    /// Forked by the zygote, a process that exists to fork supervisors. The zygote has already called [`protect`]
    /// and is in the supervisors' cgroups.
    Forked,
}

/// The task of a supervisor, and the files that the supervisor writes.
pub(super) struct SupervisedTask {
    pub(super) launch: LaunchRecord,
    pub(super) log: LogWriter,
    pub(super) exit_file: File,
}

impl SupervisedTask {
    pub(super) fn take(dir: &RunDir, origin: Origin) -> Result<Self, StartError> {
        let at = |step: Step| move |error: io::Error| step.failed(&error);
        let mut launch = dir.launch().map_err(at(Step::Launch))?;
        receive_files(&mut launch).map_err(at(Step::Launch))?;
        match origin {
            Origin::Executed => shelter(&launch).map_err(at(Step::Refuge))?,
            Origin::Forked => {}
        }
        if let Some(secrets) = &mut launch.secrets {
            secrets.place(launch.account.as_ref()).map_err(at(Step::Secrets))?;
        }
        if let Some((inside, kept)) = launch.inside.as_ref().zip(launch.kept()) {
            lock_kept(&kept.dir, &inside.spec).map_err(at(Step::Kept))?;
        }
        super::peers::resolve(&mut launch).map_err(at(Step::Peers))?;
        let log = open_log(&launch).map_err(at(Step::Log))?;
        let exit_file = dir.reserve_exit().map_err(at(Step::Record))?;
        Ok(Self { launch, log, exit_file })
    }
}

/// Locks the files of a standalone container until this process exits, because a layer must not be mounted twice.
/// Waits up to 5 s, because a file copy may still hold the lock.
fn lock_kept(path: &std::path::Path, spec: &crate::Container) -> io::Result<()> {
    const PAUSE: Timespec = Timespec { tv_sec: 0, tv_nsec: 10_000_000 };
    const TRIES: u32 = 500;
    let KeptDir(dir) = KeptDir::open(path)?;
    let mut tries = 0..TRIES;
    while dir.try_lock().is_err() {
        tries.next().ok_or(rustix::io::Errno::BUSY)?;
        poll(&mut [], Some(&PAUSE)).ok();
    }
    std::mem::forget(dir);
    container::prepare_kept(path, spec)
}

/// Reads the contents of files that must not be written to disk. The daemon passes the contents in a descriptor
/// that takes the place of standard error.
fn receive_files(launch: &mut LaunchRecord) -> io::Result<()> {
    let files = match (&mut launch.inside, &mut launch.secrets) {
        (Some(inside), _) => &mut inside.spec.mounts,
        (None, Some(secrets)) => &mut secrets.files,
        (None, None) => return Ok(()),
    };
    if !container::need_contents(files) {
        return Ok(());
    }
    let sent = File::from(rustix::stdio::stderr().try_clone_to_owned()?);
    container::unpack(files, sent)?;
    Ok(rustix::stdio::dup2_stderr(File::options().write(true).open("/dev/null")?)?)
}

/// Opens the task's log for appending.
pub(super) fn open_log(launch: &LaunchRecord) -> io::Result<LogWriter> {
    LogWriter::open(launch.log_dir.clone(), launch.log, Arc::new(WallClock))
}

/// The system's clock: a supervisor is not part of simulations.
#[derive(Debug)]
struct WallClock;

impl Clock for WallClock {
    fn now(&self) -> Timestamp {
        #[expect(clippy::disallowed_methods, reason = "the supervisor is a process of its own")]
        let since_epoch = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        Timestamp::default().after(since_epoch.unwrap_or_default())
    }
}

/// The current time of the system's clock.
pub(super) fn wall_clock() -> Timestamp {
    WallClock.now()
}

/// Detaches this process from everything that could terminate it together with the daemon, makes it the reaper of
/// its orphaned descendants, and sets the process name to `name`. Each fork has to call this function again.
pub(super) fn detach(name: &std::ffi::CStr) {
    // `setsid` is allowed, because this process does not lead a process group yet. If one of these calls fails,
    // the process still works, but with less protection.
    rustix::process::setsid().ok();
    rustix::thread::set_name(name).ok();
    set_child_subreaper(Some(getpid())).ok();
}

/// Protects this process and its forks from the out-of-memory killer, if it has the permission.
pub(super) fn protect() {
    fs::write("/proc/self/oom_score_adj", "-500").ok();
}

/// Joins the supervisors' cgroups, so that this process survives when the daemon's systemd service is stopped.
pub(super) fn shelter(launch: &LaunchRecord) -> io::Result<()> {
    launch.refuge.iter().try_for_each(|group| fork::join(&group.join("cgroup.procs")))
}

/// Kills a run without the help of its supervisor or of the daemon.
pub(super) fn kill_from_outside(dir: &RunDir, group: &crate::cgroup::Group) {
    group.kill();
    if let Some(program) = dir.start().ok().and_then(|it| it.program.open()) {
        rustix::process::pidfd_send_signal(program, Signal::KILL).ok();
    }
}

/// Writes the start record.
pub(super) fn record_start(
    dir: &RunDir,
    program: Pid,
    at: Timestamp,
    stage: Stage,
) -> io::Result<()> {
    let gone = || io::Error::from(io::ErrorKind::NotFound);
    dir.write_start(&StartRecord {
        supervisor: ProcessRef::of(getpid()).ok_or_else(gone)?,
        program: ProcessRef::of(program).ok_or_else(gone)?,
        boot_id: boot_id().to_owned(),
        at,
        stage,
    })
}

/// Reports to the daemon, then closes the pipe to the daemon.
pub(super) fn tell(report: &Report) {
    let mut line = serde_json::to_vec(report).unwrap_or_default();
    line.push(b'\n');
    // If the daemon has died in the meantime, the next daemon finds the start record.
    let mut stdout = io::stdout().lock();
    stdout.write_all(&line).and_then(|()| stdout.flush()).ok();
    if let Ok(null) = File::options().write(true).open("/dev/null") {
        rustix::stdio::dup2_stdout(&null).ok();
    }
}

/// How the program has ended.
pub(super) fn exit(launch: &LaunchRecord, status: Option<WaitStatus>, at: Timestamp) -> Exit {
    let code = status.and_then(WaitStatus::exit_status);
    let signal = status.and_then(WaitStatus::terminating_signal);
    // The out-of-memory killer may have hit a child of the program or another process in the task, so also check
    // how the program ended. A shell exits with 128 + SIGKILL if its last child was killed.
    let kill = Signal::KILL.as_raw();
    let was_killed = signal == Some(kill) || code == Some(128 + kill);
    let oom_killed = was_killed && launch.group.had_oom_kill();
    let oom_machine = oom_killed && !launch.group.reached_memory_limit();
    Exit { code, signal, oom_killed, oom_machine, ..Exit::lost(at) }
}
