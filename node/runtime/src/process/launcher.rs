//! Starts a task's supervisor and waits until it reports whether the program runs.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::Once;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};

use super::processes::reap;
use super::record::RunDir;
use super::report::{Report, too_slow};
use super::zygote::Home;
use super::{Inner, container_records, supervisor};
use crate::{Failure, Launch, Started, apparmor};

/// Size limit for a supervisor's report. Real reports are much smaller.
const MAX_REPORT: u64 = 4096;

/// Starts a prepared task. Returns `None` if the task's `--pre` hook has to run before the program. Blocks for at
/// most twice [`LaunchRecord::patience`](super::record::LaunchRecord::patience).
pub(super) fn start(inner: &Inner, asked: &Launch) -> Result<Option<Started>, Failure> {
    let task = asked.task;
    let dir = inner.run_dir(task);
    let launch = dir.launch().map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Failure::UnknownTask { task },
        _ => Failure::at("read launch record in", dir.path(), error),
    })?;
    let lock = dir.lock().map_err(|error| Failure::at("lock", dir.path(), error))?;
    let Some(lock) = lock.filter(|_lock| !dir.was_started()) else {
        return Err(Failure::AlreadyStarted { task });
    };
    if launch.inside.is_some()
        && let Err(why) = apparmor::load_default()
    {
        static TOLD: Once = Once::new();
        TOLD.call_once(|| tracing::warn!(why, "containers get no AppArmor profile"));
    }
    if let Some(profile) = launch.inside.as_ref().and_then(|it| apparmor::unenforced(&it.spec)) {
        tracing::warn!(task_id = %task, profile, "the task runs without its profile: this kernel has no AppArmor");
    }
    super::listening::note_earlier(&dir);
    let files = container_records::files(asked)?;
    let (supervisor, line) = spawn(inner, &dir, lock, files)
        .map_err(|error| Failure::at("execute the supervisor", &inner.config.supervisor, error))?;
    // The supervisor gives up on a slow container first, because only the supervisor knows that no program ran.
    match report(line, launch.patience() * 2) {
        Ok(Report::Started { pid, at }) => {
            inner.keep(task, supervisor);
            Ok(Some(Started { pid, at }))
        }
        Ok(Report::Starting) => {
            inner.keep(task, supervisor);
            Ok(None)
        }
        Ok(Report::Failed(why)) => {
            reap(supervisor);
            if launch.pod().is_some() {
                inner.config.logs.mark_end(task);
            }
            Err(why.into_failure(&launch))
        }
        Err(error) => {
            // Killing the supervisor also kills the program.
            kill_process(supervisor, Signal::KILL).ok();
            reap(supervisor);
            launch.group.kill();
            if error.kind() == io::ErrorKind::TimedOut {
                return Err(unreported(&dir));
            }
            Err(Failure::io("read the report of the task's supervisor".to_owned(), error))
        }
    }
}

/// The failure of a start whose supervisor was killed because it did not report in time. The start is repeated
/// only if no program can have run. Otherwise the task's restart policy decides.
fn unreported(dir: &RunDir) -> Failure {
    if !dir.may_have_run() {
        return too_slow();
    }
    let why = "it took too long, and the program may have run: the node or its disk is slow";
    Failure::io("start the task".to_owned(), io::Error::new(io::ErrorKind::TimedOut, why))
}

/// Starts the supervisor. Returns its process id and the pipe for its report.
///
/// The lock file becomes the supervisor's standard input, so the lock is held until the supervisor exits, even if
/// this daemon exits earlier. File contents that must not be written to disk are passed in a descriptor that takes
/// the place of the supervisor's standard error.
fn spawn(
    inner: &Inner,
    dir: &RunDir,
    lock: File,
    files: Option<OwnedFd>,
) -> io::Result<(Pid, File)> {
    let null = || File::options().read(true).write(true).open("/dev/null").map(OwnedFd::from);
    let files = files.map_or_else(null, Ok)?;
    let (binary, root) = (inner.supervisor().path(), &inner.config.root);
    let home = Home { binary, root, refuge: inner.cgroups().refuge() };
    if let Some(forked) = inner.zygote.fork(&home, dir.path(), &lock, &files)? {
        return Ok(forked);
    }
    let mut child = Command::new(binary)
        .arg0("swarm")
        .arg(supervisor::ARGUMENT)
        .arg(dir.path())
        .env_clear()
        .current_dir("/")
        .stdin(lock)
        .stdout(Stdio::piped())
        .stderr(files)
        .spawn()?;
    let line = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
    Ok((Pid::from_child(&child), File::from(OwnedFd::from(line))))
}

fn report(line: File, patience: Duration) -> io::Result<Report> {
    let seconds = i64::try_from(patience.as_secs()).unwrap_or(i64::MAX);
    let timeout = Timespec { tv_sec: seconds, tv_nsec: 0 };
    let ready = loop {
        match poll(&mut [PollFd::new(&line, PollFlags::IN)], Some(&timeout)) {
            // A signal has interrupted the wait, probably because another child has exited.
            Err(Errno::INTR) => {}
            polled => break polled?,
        }
    };
    if ready == 0 {
        return Err(io::ErrorKind::TimedOut.into());
    }
    let mut text = String::new();
    // The supervisor writes the report with a single call, so it arrives in one piece.
    if BufReader::new(line.take(MAX_REPORT)).read_line(&mut text)? == 0 {
        let why = "it ended without a report";
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, why));
    }
    Ok(serde_json::from_str(&text)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_start_is_repeated_only_if_no_program_can_have_run() {
        let home = tempfile::tempdir().expect("a directory");
        let dir = RunDir::new(home.path().to_owned());
        assert!(matches!(unreported(&dir), Failure::NodeNotReady { .. }));
        dir.reserve_exit().expect("reserved");
        assert!(matches!(unreported(&dir), Failure::Io { .. }));
    }
}
