//! The sidecars of a task: decides when each sidecar is restarted, and kills the processes that a sidecar leaves
//! behind.
//!
//! The supervisor is the parent of all sidecars: it starts them and waits for them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use std::{fs, io};

use rustix::process::{Pid, Signal, WaitStatus, getpid, kill_process};
use swarm_model::backoff::doubled;
use swarm_model::restart::{DELAY_FIRST, DELAY_MAX, HEALTHY_AFTER};

use crate::cgroup::{Group, Part};
use crate::process::launch_record::CompanionRecord;
use crate::process::processes::{Stat, descendants, kill_all};

/// The environment variable that holds a sidecar's name. It also identifies the processes that the sidecar has
/// started.
pub(super) const MARK: &str = "SWARM_SIDECAR";

/// One sidecar.
#[derive(Debug)]
pub(super) struct Sidecar {
    pub(super) record: CompanionRecord,
    /// The cgroups of the sidecar's processes.
    pub(super) part: Part,
    state: State,
    /// Number of consecutive runs that ended soon after their start.
    streak: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Runs {
        pid: Pid,
        since: Instant,
    },
    /// The sidecar waits to be started at this time.
    Waits {
        until: Instant,
    },
}

impl Sidecar {
    /// A sidecar that is to be started now.
    pub(super) fn new(record: CompanionRecord, group: &Group, now: Instant) -> io::Result<Self> {
        let part = group.part(&format!("sidecar-{}", record.name()))?;
        Ok(Self { record, part, state: State::Waits { until: now }, streak: 0 })
    }

    /// The sidecar's process, while the sidecar is running.
    pub(super) fn pid(&self) -> Option<Pid> {
        match self.state {
            State::Runs { pid, .. } => Some(pid),
            State::Waits { .. } => None,
        }
    }

    /// When the sidecar must be started.
    pub(super) fn due(&self) -> Option<Instant> {
        match self.state {
            State::Runs { .. } => None,
            State::Waits { until } => Some(until),
        }
    }

    /// Records that the sidecar has started.
    pub(super) fn started(&mut self, pid: Pid, now: Instant) {
        self.state = State::Runs { pid, since: now };
    }

    /// Records that the sidecar has exited, or could not be started. Returns the delay before the next start.
    pub(super) fn ended(&mut self, now: Instant) -> Duration {
        let lived = match self.state {
            State::Runs { since, .. } => now.saturating_duration_since(since),
            State::Waits { .. } => Duration::ZERO,
        };
        if lived >= HEALTHY_AFTER {
            self.streak = 0;
        }
        let pause = pause(self.streak);
        self.streak = self.streak.saturating_add(1);
        self.state = State::Waits { until: now + pause };
        pause
    }

    /// Sends SIGTERM to the sidecar.
    pub(super) fn stop(&self) {
        self.pid().map(|pid| kill_process(pid, Signal::TERM));
    }

    /// Kills the processes that the sidecar left behind, so that they do not accumulate. `pid` was the sidecar's
    /// main process.
    pub(super) fn clear(&self, pid: Pid) {
        if !self.part.clear() {
            kill_all(|| left_by(self.record.name(), pid));
        }
    }
}

/// The delay before a restart. As for tasks, the delay is zero at first and then grows.
fn pause(streak: u32) -> Duration {
    match streak {
        0 => Duration::ZERO,
        streak => doubled((DELAY_FIRST, DELAY_MAX), streak - 1),
    }
}

/// Finds the processes of a sidecar that has no cgroup. These are the processes in the sidecar's session, and the
/// processes that have the sidecar's [`MARK`] in their environment.
fn left_by(name: &str, leader: Pid) -> BTreeSet<i32> {
    let mark = format!("{MARK}={name}");
    let is_marked = |pid: i32| {
        let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        environment.split(|byte| *byte == 0).any(|entry| entry == mark.as_bytes())
    };
    let mut left = descendants(getpid().as_raw_pid());
    left.retain(|pid| {
        Stat::read(*pid).is_some_and(|stat| stat.session == leader.as_raw_pid()) || is_marked(*pid)
    });
    left
}

/// Describes how a sidecar ended.
pub(super) fn how(status: WaitStatus) -> String {
    match (status.exit_status(), status.terminating_signal()) {
        (Some(code), _) => format!("ended with exit code {code}"),
        (None, Some(signal)) => format!("was ended by signal {signal}"),
        (None, None) => "ended".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::processes::now;

    #[test]
    fn the_restart_delay_grows_and_is_reset_after_a_healthy_run() {
        // The record of an older daemon.
        let record =
            serde_json::from_str(r#"{"name": "tail", "program": "/x", "arguments": []}"#).unwrap();
        let began = now();
        let mut sidecar = Sidecar::new(record, &Group::default(), began).unwrap();
        assert_eq!(sidecar.due(), Some(began));
        let mut run = |lived: Duration| {
            sidecar.started(getpid(), began);
            assert_eq!(sidecar.due(), None);
            let pause = sidecar.ended(began + lived);
            assert_eq!(sidecar.due(), Some(began + lived + pause));
            pause.as_millis()
        };
        let pauses: Vec<_> = (0..12).map(|_| run(Duration::from_secs(1))).collect();
        let expect = [0, 100, 200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 30_000, 30_000];
        assert_eq!(pauses, expect);
        assert_eq!((run(HEALTHY_AFTER), run(Duration::ZERO)), (0, 100));
    }
}
