//! Invariant O of docs/design/simulation.md: among the nodes that the leader can reach, at most one task runs per
//! slot, except while the older task is being told to stop. A leader without a majority cannot stop tasks, so the
//! invariant is not checked in that case.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::id::{ServiceId, TaskId};
use swarm_model::slot::Slot;

/// Maximum time for which two tasks of a slot may run together. It covers the delivery of the stop signal, the
/// grace period, and the recovery of a lost session.
const OVERLAP_MAX_MS: u64 = 15_000;

/// A running task on a machine that the leader reaches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Running {
    /// The service.
    pub service: ServiceId,
    /// The slot.
    pub slot: Slot,
    /// The task.
    pub task: TaskId,
    /// The machine.
    pub machine: u32,
}

/// The pairs of tasks that run in the same slot, each with the time at which the overlap began.
#[derive(Debug, Default)]
pub struct Slots {
    doubles: BTreeMap<(TaskId, TaskId), u64>,
}

impl Slots {
    /// Checks the tasks in `running`, which are the running tasks on the machines that the leader can reach. `at`
    /// is the current time in milliseconds.
    ///
    /// # Errors
    /// When two tasks of a slot have run together for too long.
    pub fn see(&mut self, at: u64, running: &BTreeSet<Running>) -> Result<(), String> {
        let mut still = BTreeMap::new();
        let pairs = running.iter().zip(running.iter().skip(1));
        for (a, b) in pairs.filter(|(a, b)| (a.service, a.slot) == (b.service, b.slot)) {
            let pair = (a.task, b.task);
            let since = self.doubles.get(&pair).copied().unwrap_or(at);
            if at.saturating_sub(since) > OVERLAP_MAX_MS {
                return Err(format!(
                    "O: slot {} of service {} runs twice for {} ms: {} on n{}, {} on n{}",
                    a.slot,
                    a.service.short(),
                    at - since,
                    a.task.short(),
                    a.machine,
                    b.task.short(),
                    b.machine
                ));
            }
            still.insert(pair, since);
        }
        self.doubles = still;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(slot: u32, task: u128, machine: u32) -> Running {
        Running {
            service: ServiceId::from_raw(1),
            slot: Slot::Replica(slot),
            task: TaskId::from_raw(task),
            machine,
        }
    }

    #[test]
    fn two_tasks_in_a_slot_are_found_if_both_run_for_long() {
        let mut slots = Slots::default();
        let double = BTreeSet::from([running(1, 1, 1), running(1, 2, 2), running(2, 3, 1)]);
        let single = BTreeSet::from([running(1, 2, 2), running(2, 3, 1)]);
        assert_eq!(slots.see(0, &double), Ok(()));
        assert_eq!(slots.see(10_000, &single), Ok(()));
        assert_eq!(slots.see(11_000, &double), Ok(()));
        assert_eq!(slots.see(20_000, &double), Ok(()), "the second overlap is timed anew");
        assert!(slots.see(30_000, &double).is_err());
    }
}
