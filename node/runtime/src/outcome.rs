//! What the runtime reports about a run of a task: its start, its end, and its state after a restart of the
//! daemon. In this file, a *run* is one execution of a program, not of a job.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_model::container_status::ContainerStatus;
use swarm_model::id::TaskId;
use swarm_model::resources::Limits;
use swarm_model::units::Timestamp;

use super::container::Mount;
use super::probe::Span;

/// The names of the standard signals, in the order of their numbers, starting at 1.
const SIGNALS: [&str; 31] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2",
    "PIPE", "ALRM", "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG",
    "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS",
];

/// A running program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Started {
    /// Its process id on this node; 0 if the runtime has no processes.
    pub pid: u32,
    /// When it started.
    pub at: Timestamp,
}

/// The latest run of a sidecar.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SidecarRun {
    /// The sidecar is running. Each of its runs has a different number.
    Running(u64),
    /// The sidecar has exited, and waits for its restart.
    Ended,
    /// The sidecar has never been started, or its record cannot be read.
    Unknown,
}

/// How a run ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    /// The program's exit code, unless a signal killed the program.
    pub code: Option<i32>,
    /// The signal that killed the program. A run with neither code nor signal is lost, see [`Exit::is_lost`].
    pub signal: Option<i32>,
    /// Whether the kernel killed one of the task's processes because memory was exhausted.
    pub oom_killed: bool,
    /// Whether the kill was caused by the whole machine running out of memory, rather than by the task's limit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub oom_machine: bool,
    /// When the run ended. For a lost run, this is when the loss was discovered.
    pub at: Timestamp,
    /// The failure of the task's post hook, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub post: Option<HookEnd>,
}

/// The failure of a hook. This type is stored in the exit record, so it is a disk format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HookEnd {
    /// The hook exited with this code.
    Code(i32),
    /// The hook was killed by this signal.
    Signal(i32),
    /// The hook was killed because of the task's memory limit.
    OutOfMemory,
    /// The hook was killed at its time limit. Contains the limit in milliseconds.
    Late(u64),
    /// The hook could not be started. Contains the system's error number.
    NotExecuted(i32),
    /// The hook's result is unknown, because the supervisor was killed.
    Lost,
}

impl fmt::Display for HookEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Code(code) => write!(f, "exit code {code}"),
            Self::Signal(number) => f.write_str(&ended_by(number)),
            Self::OutOfMemory => f.write_str("out of memory"),
            Self::Late(millis) => {
                write!(
                    f,
                    "killed because it took longer than {}",
                    Span(Duration::from_millis(millis))
                )
            }
            Self::NotExecuted(errno) => {
                write!(f, "not started: {}", std::io::Error::from_raw_os_error(errno))
            }
            Self::Lost => f.write_str("lost with the task's supervisor"),
        }
    }
}

impl Exit {
    /// The result of a lost run. `at` is the time at which the loss was discovered.
    pub fn lost(at: Timestamp) -> Self {
        Self { code: None, signal: None, oom_killed: false, oom_machine: false, at, post: None }
    }

    /// Whether the program exited with code 0.
    pub fn is_success(&self) -> bool {
        self.code == Some(0)
    }

    /// Whether the result of the run is unknown, because the supervisor was killed or the machine went down. No
    /// process of a lost run is still running.
    pub fn is_lost(&self) -> bool {
        self.code.is_none() && self.signal.is_none()
    }

    /// A human-readable description; `None` for success. `limits` are the limits in the run's
    /// [`Launch`](super::Launch).
    pub fn describe(&self, limits: &Limits) -> Option<String> {
        if self.is_success() {
            return None;
        }
        if self.oom_killed {
            return Some(match limits.memory {
                Some(limit) if !self.oom_machine => format!("out of memory: limit {limit}"),
                Some(_) | None => "out of memory: the node has no free memory".to_owned(),
            });
        }
        Some(match (self.code, self.signal) {
            (Some(code), _) => format!("exit code {code}"),
            (None, Some(number)) => ended_by(number),
            (None, None) => "lost: its supervisor ended without recording a result".to_owned(),
        })
    }
}

fn ended_by(signal: i32) -> String {
    let name = usize::try_from(signal - 1).ok().and_then(|index| SIGNALS.get(index));
    match name {
        Some(name) => format!("ended by SIG{name}"),
        // The C library reserves the lowest realtime signals, so the realtime signals for programs start at 34.
        None if signal > 34 => format!("ended by SIGRTMIN+{}", signal - 34),
        None => format!("ended by signal {signal}"),
    }
}

/// A run from an earlier process of the daemon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Adopted {
    /// The task.
    pub task: TaskId,
    /// Its state.
    pub state: AdoptedState,
}

/// The current state of an earlier run. A run that was prepared but never started is not reported, and must be
/// prepared again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AdoptedState {
    /// The program is not running yet: the pre hook is running, or has failed in the meantime.
    /// Call [`started`](super::TaskRuntime::started) to learn whether the program starts.
    Starting,
    /// The program is running. `wait`, `signal` and `stop` work as if this daemon had started the task.
    Running {
        /// Its process id.
        pid: u32,
        /// When it started.
        started_at: Timestamp,
    },
    /// The program has exited with this result, and the post hook is running. `wait` reports the end of the task.
    Outlives(Exit),
    /// The task ended while no daemon was running. Record the result, then `remove` the task.
    Exited(Exit),
    /// The run had started, but has no result: its supervisor ended without leaving a record, or the machine shut
    /// down. Remaining processes were killed. After `reset` the task may be prepared and started again.
    Lost {
        /// Whether the machine has rebooted since the run started, or the machine's shutdown ended the task.
        rebooted: bool,
    },
}

/// What is stored with the sandbox of a pod. The sandbox only keeps its mounts, variables and host names for the
/// pod's containers.
#[derive(Debug, Clone, Default)]
pub struct PodRecord {
    /// The mounts in the sandbox's launch.
    pub mounts: Vec<Mount>,
    /// Its variables.
    pub env: Vec<(String, String)>,
    /// Its lines of `/etc/hosts`.
    pub hosts: Vec<(String, IpAddr)>,
    /// The stored statuses, which may be from an earlier sandbox of the pod.
    pub statuses: Vec<ContainerStatus>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::units::Bytes;

    #[test]
    fn an_exit_is_described_for_users() {
        let base = Exit::lost(Timestamp::default());
        let limits = Limits { memory: Some(Bytes(64 << 20)), ..Limits::default() };
        let check = |exit: Exit, expect: Option<&str>| {
            assert_eq!(exit.describe(&limits).as_deref(), expect, "{exit:?}");
        };
        check(Exit { code: Some(0), ..base }, None);
        check(Exit { code: Some(3), ..base }, Some("exit code 3"));
        check(Exit { signal: Some(11), ..base }, Some("ended by SIGSEGV"));
        check(Exit { signal: Some(35), ..base }, Some("ended by SIGRTMIN+1"));
        let killed = Exit { signal: Some(9), oom_killed: true, ..base };
        check(killed, Some("out of memory: limit 64MiB"));
        let by_machine = Exit { oom_machine: true, ..killed };
        check(by_machine, Some("out of memory: the node has no free memory"));
        assert!(base.is_lost() && !killed.is_lost());
        assert!(base.describe(&limits).is_some_and(|text| text.starts_with("lost")));
    }

    #[test]
    fn the_end_of_a_hook_is_described_for_users() {
        let check = |end: HookEnd, expect: &str| assert_eq!(end.to_string(), expect);
        check(HookEnd::Code(3), "exit code 3");
        check(HookEnd::Signal(15), "ended by SIGTERM");
        check(HookEnd::Late(1500), "killed because it took longer than 1.500s");
        check(HookEnd::NotExecuted(2), "not started: No such file or directory (os error 2)");
    }
}
