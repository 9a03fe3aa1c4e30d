//! Starts the zygote and sends it the daemon's requests. The zygote is a helper process that forks a supervisor
//! for each task.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{Pid, Signal, kill_process};
use swarm_model::id::ID_LEN;

use super::message;
use super::server::ARGUMENT;
use crate::process::processes::reap;
use crate::process::supervisor;

/// Time limit for a fork. If the zygote takes longer, either a user has stopped it or the machine is overloaded.
const FORK_DEADLINE: Timespec = Timespec { tv_sec: 2, tv_nsec: 0 };
/// Additional time to wait for a supervisor after the zygote was killed for missing `FORK_DEADLINE`. The zygote
/// may have forked the supervisor just before it was killed.
const LAST_DEADLINE: Timespec = Timespec { tv_sec: 600, tv_nsec: 0 };
/// Number of supervisors that are executed directly after a zygote has missed its deadline.
const DIRECT_STARTS: u32 = 32;

/// The zygote of a runtime. The zygote is started when the first task starts.
#[derive(Debug, Default)]
pub(in crate::process) struct Zygote {
    process: Mutex<Option<Arc<Process>>>,
    /// Number of starts until the next zygote. On a slow machine, every new zygote delays the start of a task.
    direct_starts: AtomicU32,
}

#[derive(Debug)]
struct Process {
    pid: Pid,
    /// The socket to the zygote. The zygote exits when this socket is closed.
    line: OwnedFd,
}

/// What a zygote needs to start.
#[derive(Debug)]
pub(in crate::process) struct Home<'a> {
    /// The binary to execute.
    pub(in crate::process) binary: &'a Path,
    /// The parent of the run directories. A run directory holds the files of one supervisor.
    pub(in crate::process) root: &'a Path,
    /// The cgroups of the supervisors, which the zygote joins.
    pub(in crate::process) refuge: &'a [PathBuf],
}

impl Zygote {
    /// Forks a supervisor for the run directory `dir`. The supervisor receives two descriptors: `lock` holds the
    /// directory's lock, and `files` has the file contents that must not be written to disk. Returns the
    /// supervisor's process id, and the pipe on which the supervisor reports whether the task started.
    ///
    /// `None` means that no supervisor was started. If the zygote has exited, the next call starts a new zygote.
    ///
    /// # Errors
    /// Fails if the pipe cannot be created, or if it is unknown whether a supervisor was started. In the latter
    /// case, the task must not be started again.
    pub(in crate::process) fn fork(
        &self,
        home: &Home<'_>,
        dir: &Path,
        lock: &File,
        files: &OwnedFd,
    ) -> io::Result<Option<(Pid, File)>> {
        let Some(process) = self.process(home) else { return Ok(None) };
        let (report, theirs) = pipe_with(PipeFlags::CLOEXEC)?;
        if message::send(&process.line, dir, [lock.as_fd(), theirs.as_fd(), files.as_fd()]).is_err()
        {
            self.forget(&process);
            return Ok(None);
        }
        drop(theirs);
        if !is_readable(&report, &FORK_DEADLINE) {
            self.direct_starts.store(DIRECT_STARTS, Ordering::Relaxed);
            kill_process(process.pid, Signal::KILL).ok();
            self.forget(&process);
            if !is_readable(&report, &LAST_DEADLINE) {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        // A supervisor first writes its process id. If the pipe closes without an id, no process is left that
        // could start the task.
        let (mut report, mut pid) = (File::from(report), [0; size_of::<i32>()]);
        if report.read_exact(&mut pid).is_err() {
            self.forget(&process);
            return Ok(None);
        }
        Ok(Pid::from_raw(i32::from_ne_bytes(pid)).map(|pid| (pid, report)))
    }

    fn process(&self, home: &Home<'_>) -> Option<Arc<Process>> {
        // Concurrent starts may be counted as one, which is harmless.
        if let Some(left) = self.direct_starts.load(Ordering::Relaxed).checked_sub(1) {
            self.direct_starts.store(left, Ordering::Relaxed);
            return None;
        }
        let mut process = self.process.lock().unwrap_or_else(PoisonError::into_inner);
        if process.is_none() {
            // Starting the zygote may fail if the machine is out of memory.
            *process = Process::start(home).ok().map(Arc::new);
        }
        process.clone()
    }

    /// Makes the next call start another zygote.
    fn forget(&self, ended: &Arc<Process>) {
        let mut process = self.process.lock().unwrap_or_else(PoisonError::into_inner);
        if process.as_ref().is_some_and(|process| Arc::ptr_eq(process, ended)) {
            *process = None;
        }
    }
}

/// Waits up to `within` for the pipe to have data or to close. Returns `false` after a timeout.
fn is_readable(pipe: &OwnedFd, within: &Timespec) -> bool {
    retry_on_intr(|| poll(&mut [PollFd::new(pipe, PollFlags::IN)], Some(within))) == Ok(1)
}

impl Process {
    fn start(home: &Home<'_>) -> io::Result<Self> {
        let kind = SocketType::SEQPACKET;
        let (line, theirs) = socketpair(AddressFamily::UNIX, kind, SocketFlags::CLOEXEC, None)?;
        // Pad the zygote's arguments. A forked supervisor overwrites the zygote's arguments in place, and the
        // supervisor's arguments are longer.
        let space = " ".repeat(supervisor::ARGUMENT.len() - ARGUMENT.len() + ID_LEN);
        let child = Command::new(home.binary)
            .arg0("swarm")
            .arg(ARGUMENT)
            .arg(home.root)
            .arg(space)
            .env_clear()
            .current_dir("/")
            .stdin(Stdio::from(theirs))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let process = Self { pid: Pid::from_child(&child), line };
        for group in home.refuge {
            let mut processes = File::options().write(true).open(group.join("cgroup.procs"))?;
            processes.write_all(process.pid.as_raw_pid().to_string().as_bytes())?;
        }
        Ok(process)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The supervisors keep running, because they are not children of the zygote.
        kill_process(self.pid, Signal::KILL).ok();
        reap(self.pid);
    }
}
