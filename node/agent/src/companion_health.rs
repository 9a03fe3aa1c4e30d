//! Decides whether the companions that run beside a task's program are starting, steady or crashing. Pure: it uses
//! no clock, async code or I/O.
//!
//! Here, a *run* of a companion lasts from one start of its program to the exit. All times are relative to the
//! start of monitoring.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_model::crashing::{CRASHING, crashing_companions};
use swarm_model::task::TaskStatus;
use swarm_model::task_state::ObservedState;
use swarm_runtime::SidecarRun;

/// How long the first run of a companion has to last before the companion counts as steady. Most broken programs
/// exit within this time.
const FIRST_RUN: Duration = Duration::from_secs(2);
/// How long each later run has to last before the companion counts as steady. The longer time keeps a task from
/// becoming ready between two crashes.
const LATER_RUN: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CompanionState {
    Starting,
    Steady,
    Crashing,
}

#[derive(Debug)]
struct Companion {
    state: CompanionState,
    /// The number of the companion's current run, and when that run was first seen.
    run: Option<(u64, Duration)>,
}

/// The state of the companions of one task.
#[derive(Debug)]
pub(crate) struct CompanionHealth {
    all: BTreeMap<String, Companion>,
    /// Whether there has been a moment at which all companions were steady.
    have_started: bool,
}

impl CompanionHealth {
    /// The initial state. If an earlier daemon has started the task, `recorded` is the task's last status.
    pub(crate) fn new(names: &[String], recorded: Option<&TaskStatus>) -> Self {
        let has_run = recorded.is_some_and(|it| it.state == ObservedState::Running);
        let crashing = recorded.map(crashing_companions).unwrap_or_default();
        let entry = |name: &String| {
            let state = match (crashing.contains(&name.as_str()), has_run) {
                (true, _) => CompanionState::Crashing,
                (false, true) => CompanionState::Steady,
                (false, false) => CompanionState::Starting,
            };
            (name.clone(), Companion { state, run: None })
        };
        Self { all: names.iter().map(entry).collect(), have_started: has_run || names.is_empty() }
    }

    /// Handles the runs that the runtime has reported at `now`.
    pub(crate) fn step(&mut self, now: Duration, runs: &BTreeMap<String, SidecarRun>) {
        for (name, companion) in &mut self.all {
            companion.step(now, runs.get(name).copied().unwrap_or(SidecarRun::Unknown));
        }
        self.have_started |= self.are_steady();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether all companions have been steady together at least once. Until then, the task does not count as
    /// running.
    pub(crate) fn have_started(&self) -> bool {
        self.have_started
    }

    /// Whether all companions are steady now. Otherwise the task is not ready.
    pub(crate) fn are_steady(&self) -> bool {
        self.all.values().all(|it| it.state == CompanionState::Steady)
    }

    /// The health message, if a companion is crashing.
    pub(crate) fn message(&self) -> Option<String> {
        let crashing = self.all.iter().filter(|(_, it)| it.state == CompanionState::Crashing);
        let names: Vec<&str> = crashing.map(|(name, _)| name.as_str()).collect();
        (!names.is_empty()).then(|| format!("{CRASHING}{}", names.join(", ")))
    }
}

impl Companion {
    fn step(&mut self, now: Duration, run: SidecarRun) {
        match (run, self.run) {
            (SidecarRun::Running(id), Some((known, since))) if id == known => {
                let needed =
                    if self.state == CompanionState::Crashing { LATER_RUN } else { FIRST_RUN };
                if now >= since + needed {
                    self.state = CompanionState::Steady;
                }
            }
            (SidecarRun::Running(id), None) => self.run = Some((id, now)),
            (SidecarRun::Running(id), Some(_earlier)) => {
                (self.state, self.run) = (CompanionState::Crashing, Some((id, now)));
            }
            (SidecarRun::Ended, _) => self.state = CompanionState::Crashing,
            // Companions start before the program, so a companion that has no run by now could not be started.
            (SidecarRun::Unknown, None) if self.state == CompanionState::Starting => {
                self.state = CompanionState::Crashing;
            }
            // Otherwise, `Unknown` means that the node cannot read the companion's record. The state stays the
            // same, because a problem of the node must not take its tasks out of service.
            (SidecarRun::Unknown, _) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use swarm_model::probe::{Health, HealthState};
    use swarm_model::units::Timestamp;
    use swarm_runtime::SidecarRun::{Ended, Running, Unknown};

    use super::*;

    /// Reports each of `runs` at its time, given in seconds. Returns for each report whether the task then counts
    /// as running, and whether it is ready.
    fn check(recorded: Option<&TaskStatus>, runs: &[(u64, SidecarRun)]) -> Vec<(bool, bool)> {
        let mut health = CompanionHealth::new(&["app".to_owned()], recorded);
        let step = |(at, run): &(u64, SidecarRun)| {
            health.step(Duration::from_secs(*at), &[("app".to_owned(), *run)].into());
            (health.have_started(), health.are_steady())
        };
        runs.iter().map(step).collect()
    }

    #[test]
    fn a_task_whose_companion_keeps_crashing_never_runs() {
        let runs = [(0, Running(1)), (1, Running(2)), (6, Running(2)), (7, Ended), (99, Ended)];
        assert_eq!(check(None, &runs), [(false, false); 5]);
        assert_eq!(check(None, &[(0, Unknown), (99, Unknown)]), [(false, false); 2]);
    }

    #[test]
    fn a_task_is_not_ready_until_its_restarted_companion_has_run_for_a_while() {
        let runs =
            [(0, Running(1)), (2, Running(1)), (3, Running(2)), (12, Running(2)), (13, Running(2))];
        let expect = [(false, false), (true, true), (true, false), (true, false), (true, true)];
        assert_eq!(check(None, &runs), expect);
    }

    #[test]
    fn an_adopted_task_keeps_its_readiness() {
        let mut status = TaskStatus::new(ObservedState::Running, Timestamp::default(), "started");
        assert_eq!(check(Some(&status), &[(0, Unknown), (1, Running(1))]), [(true, true); 2]);
        let message = format!("{CRASHING}app, log");
        status.health = Some(Health { status: HealthState::None, ready: false, message });
        assert_eq!(crashing_companions(&status), ["app", "log"]);
        assert_eq!(check(Some(&status), &[(0, Running(1)), (3, Running(1))]), [(true, false); 2]);
    }
}
