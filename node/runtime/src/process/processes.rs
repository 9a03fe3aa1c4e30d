//! Data about processes from `/proc`: parents, sessions, start times.
//!
//! A pid alone does not identify a process, because pids are reused. [`ProcessRef`] adds the start time.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::sync::OnceLock;
use std::time::Instant;

use rustix::fs::Timespec;
use rustix::io::{Errno, retry_on_intr};
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitOptions, getpid, kill_process, pidfd_open, wait, waitpid,
};
use serde::{Deserialize, Serialize};

use crate::cgroup::Part;

/// Number of passes for finding processes that were forked while the known processes were being stopped.
const STOP_ROUNDS: usize = 50;

/// Number of attempts to kill the remaining processes. The pause between attempts starts at 0.5 ms and doubles up
/// to 32 ms, which takes about 2 s in total.
const REAP_ROUNDS: u32 = 64;
const REAP_PAUSE_NS: i64 = 500_000;
const REAP_DOUBLINGS: u32 = 6;

/// Identifies a process within the current boot of the machine. The value is stored on disk when a task starts, so
/// its fields are a disk format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ProcessRef {
    pub(super) pid: i32,
    /// Clock ticks from boot to its start.
    pub(super) start_ticks: u64,
}

impl ProcessRef {
    /// The process that has this pid now.
    pub(super) fn of(pid: Pid) -> Option<Self> {
        let stat = Stat::read(pid.as_raw_pid())?;
        Some(Self { pid: stat.pid, start_ticks: stat.start_ticks })
    }

    /// The state of the sidecar that has this process as its main process.
    pub(super) fn sidecar_run(self) -> crate::SidecarRun {
        match Stat::read(self.pid) {
            Some(stat) if stat.start_ticks == self.start_ticks && !stat.zombie => {
                crate::SidecarRun::Running(self.start_ticks)
            }
            // The process exists, but its state cannot be read. The daemon may have run out of descriptors.
            None if fs::exists(format!("/proc/{}", self.pid)).unwrap_or(true) => {
                crate::SidecarRun::Unknown
            }
            Some(_) | None => crate::SidecarRun::Ended,
        }
    }

    /// A pidfd for the process, if it still exists.
    pub(super) fn open(self) -> Option<OwnedFd> {
        let fd = pidfd_open(Pid::from_raw(self.pid)?, PidfdFlags::empty()).ok()?;
        // Check the start time after opening the handle, because an open handle keeps referring to the same
        // process even if the pid is reused.
        let stat = Stat::read(self.pid)?;
        (stat.start_ticks == self.start_ticks).then_some(fd)
    }

    /// Opens one of the process's namespaces, like `net`. Unlike `open`, this method also works from a new pid
    /// namespace, as long as `/proc` is the host's.
    pub(super) fn namespace(self, kind: &str) -> io::Result<OwnedFd> {
        self.entry(&format!("ns/{kind}"))
    }

    /// Opens the process's root directory.
    pub(super) fn root(self) -> io::Result<OwnedFd> {
        self.entry("root")
    }

    /// Opens a file of the process in `/proc`. Fails if the pid now belongs to another process.
    fn entry(self, name: &str) -> io::Result<OwnedFd> {
        let file = fs::File::open(format!("/proc/{}/{name}", self.pid))?;
        let is_same = Stat::read(self.pid).is_some_and(|it| it.start_ticks == self.start_ticks);
        if is_same { Ok(file.into()) } else { Err(Errno::SRCH.into()) }
    }
}

/// The part of `/proc/<pid>/stat` that matters here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stat {
    pub(super) pid: i32,
    pub(super) parent: i32,
    pub(super) session: i32,
    pub(super) start_ticks: u64,
    pub(super) zombie: bool,
    /// CPU time in user and kernel mode.
    pub(super) cpu_ticks: u64,
    /// CPU time of the process's exited children and their descendants, in user and kernel mode.
    pub(super) children_ticks: u64,
    pub(super) resident_pages: u64,
}

impl Stat {
    pub(super) fn read(pid: i32) -> Option<Self> {
        // The file contains the process's name, which comes from the program. The name may have any bytes, and may
        // be cut within a character.
        Self::parse(&String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/stat")).ok()?))
    }

    /// The name in parentheses may contain anything, so the fields are counted from the end of the name.
    fn parse(text: &str) -> Option<Self> {
        let pid = text.split(' ').next()?.parse().ok()?;
        let rest: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
        Some(Self {
            pid,
            zombie: *rest.first()? == "Z",
            parent: rest.get(1)?.parse().ok()?,
            session: rest.get(3)?.parse().ok()?,
            start_ticks: rest.get(19)?.parse().ok()?,
            cpu_ticks: number(rest.get(11)?)? + number(rest.get(12)?)?,
            children_ticks: number(rest.get(13)?)? + number(rest.get(14)?)?,
            resident_pages: number(rest.get(21)?)?,
        })
    }
}

fn number(text: &str) -> Option<u64> {
    text.parse().ok()
}

/// All running processes, without zombies.
pub(super) fn running() -> Vec<Stat> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter_map(Stat::read).filter(|stat| !stat.zombie).collect()
}

/// The descendants of `root`, excluding `root` itself.
pub(super) fn descendants(root: i32) -> BTreeSet<i32> {
    let running = running();
    let mut found = BTreeSet::from([root]);
    loop {
        let before = found.len();
        found.extend(
            running
                .iter()
                .filter(|stat| found.contains(&stat.parent))
                .map(|stat| stat.pid)
                .collect::<Vec<_>>(),
        );
        if found.len() == before {
            found.remove(&root);
            return found;
        }
    }
}

/// Kills all processes that `find` returns. The processes are stopped first, and the search is repeated until no
/// new process appears, so that no process escapes by forking.
pub(super) fn kill_all(find: impl Fn() -> BTreeSet<i32>) {
    let send = |pid: i32, signal| Pid::from_raw(pid).map(|pid| kill_process(pid, signal));
    let mut stopped = BTreeSet::new();
    for _round in 0..STOP_ROUNDS {
        let fresh: Vec<i32> = find().difference(&stopped).copied().collect();
        if fresh.is_empty() {
            break;
        }
        for pid in fresh {
            send(pid, Signal::STOP);
            stopped.insert(pid);
        }
    }
    for pid in find() {
        send(pid, Signal::KILL);
    }
}

/// Kills and reaps all descendants of this process. Each pass first calls `at_once`, which may kill the
/// descendants in one step, for example through their cgroup. If `at_once` returns false, the descendants are
/// killed one by one. Gives up on processes that hang in the kernel.
pub(super) fn end_tree(at_once: impl Fn() -> bool) {
    for round in 0..REAP_ROUNDS {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some(_reaped)) => {}
                Ok(None) => break,
                Err(_no_child) => {
                    // No child is left, but the task's cgroup may still contain probes, because probes are
                    // descendants of the daemon. Kill them too.
                    at_once();
                    return;
                }
            }
        }
        if !at_once() {
            kill_all(|| descendants(getpid().as_raw_pid()));
        }
        pause(round);
    }
}

/// Like `end_tree`, but the children of this process that are in `spared` continue to run.
pub(super) fn end_others(spared: &[Pid], at_once: impl Fn() -> bool) {
    let others = || {
        let mut found = descendants(getpid().as_raw_pid());
        found.retain(|pid| spared.iter().all(|spared| spared.as_raw_pid() != *pid));
        found
    };
    for round in 0..REAP_ROUNDS {
        // Kill the cgroup even if this process has no descendants. A task's cgroup may also contain probes, which
        // are descendants of the daemon.
        at_once();
        while let Ok(Some(_reaped)) = wait(WaitOptions::NOHANG) {}
        if others().is_empty() {
            return;
        }
        kill_all(others);
        pause(round);
    }
}

/// Kills and reaps all processes of a probe or an `exec` in a task: the processes in its own cgroup, `part`, and
/// the descendants of this process. Orphans in a private pid namespace are only found through the cgroup.
pub(super) fn end_part(part: &Part) {
    end_tree(|| {
        part.kill();
        false
    });
    for round in 0..REAP_ROUNDS {
        // Removing the group succeeds only once its last process has left.
        if part.remove().is_ok() {
            return;
        }
        part.kill();
        pause(round);
    }
}

/// Waits for a child to exit.
pub(super) fn reap(child: Pid) {
    retry_on_intr(|| waitpid(Some(child), WaitOptions::empty())).ok();
}

/// Sends a signal by its number, because rustix does not support realtime signals. `pid` must be a child that was
/// not reaped yet, so that its id is still valid.
#[expect(unsafe_code, reason = "rustix cannot send realtime signals")]
pub(super) fn send(pid: Pid, signal: i32) {
    // SAFETY: the call takes two numbers, and refuses invalid ones.
    unsafe { libc::kill(pid.as_raw_pid(), signal) };
}

/// Sends a signal to the process of this handle.
///
/// # Errors
/// The kernel's error, including the one for a process that is gone.
#[expect(unsafe_code, reason = "rustix cannot send realtime signals")]
pub(super) fn send_to(process: &OwnedFd, signal: i32) -> Result<(), Errno> {
    let nothing = std::ptr::null::<libc::siginfo_t>();
    let process = process.as_raw_fd();
    // SAFETY: the handle lives through the call, which reads nothing else.
    let sent = unsafe { libc::syscall(libc::SYS_pidfd_send_signal, process, signal, nothing, 0) };
    if sent == 0 {
        Ok(())
    } else {
        Err(Errno::from_io_error(&io::Error::last_os_error()).unwrap_or(Errno::IO))
    }
}

/// Sleeps between two passes. The pause grows with `round`.
pub(super) fn pause(round: u32) {
    let pause = Timespec { tv_sec: 0, tv_nsec: REAP_PAUSE_NS << round.min(REAP_DOUBLINGS) };
    rustix::event::poll(&mut [], Some(&pause)).ok();
}

/// The real current time. A task's helper processes are not part of simulations, so they need no injected clock.
pub(super) fn now() -> Instant {
    #[expect(clippy::disallowed_methods, reason = "helper processes are never simulated")]
    Instant::now()
}

/// The id of the current boot; empty if the id cannot be read. The id is read once, and forks of this process
/// inherit the value.
pub(super) fn boot_id() -> &'static str {
    static READ: OnceLock<String> = OnceLock::new();
    if let Some(read) = READ.get() {
        return read;
    }
    match fs::read_to_string("/proc/sys/kernel/random/boot_id") {
        Ok(text) => READ.get_or_init(|| text.trim().to_owned()),
        // The failure is not cached, because it may be a temporary lack of file descriptors.
        Err(_unknown) => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_is_read_whatever_the_program_is_called() {
        let fields = "S 7 8 9 0 -1 4194560 1 2 3 4 5 6 7 8 20 0 1 0 12345 999 33";
        for name in ["sh", "a) S 1 (b", "x y"] {
            let stat = Stat::parse(&format!("42 ({name}) {fields}"));
            let expect = Stat {
                pid: 42,
                parent: 7,
                session: 9,
                start_ticks: 12345,
                zombie: false,
                cpu_ticks: 5 + 6,
                children_ticks: 7 + 8,
                resident_pages: 33,
            };
            assert_eq!(stat, Some(expect), "{name}");
        }
        assert_eq!(Stat::parse("42 (cut"), None);
        assert_eq!(Stat::parse(""), None);
    }

    #[test]
    fn a_process_is_known_whatever_bytes_its_name_has() {
        let home = tempfile::tempdir().unwrap();
        // The kernel keeps 15 bytes: the last character is cut in half.
        let program = home.path().join("aaaaaaaaaaaaaaé-dienst");
        std::os::unix::fs::symlink("/bin/sleep", &program).unwrap();
        let mut child = std::process::Command::new(&program).arg("1000").spawn().unwrap();
        let pid = Pid::from_child(&child);
        let found = (ProcessRef::of(pid), descendants(getpid().as_raw_pid()));
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(found.0.map(|it| it.pid), Some(pid.as_raw_pid()));
        assert!(found.1.contains(&pid.as_raw_pid()));
    }

    #[test]
    fn a_process_is_known_by_pid_and_start() {
        let me = ProcessRef::of(getpid()).unwrap();
        assert!(me.open().is_some());
        assert!(ProcessRef { start_ticks: me.start_ticks + 1, ..me }.open().is_none());
        assert!(ProcessRef { pid: i32::MAX, ..me }.open().is_none());
    }
}
