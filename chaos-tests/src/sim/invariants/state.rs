//! Invariants S and V of docs/design/simulation.md: a slot with state or identity never runs two tasks, on
//! whichever machines, and a slot with data never starts on a machine that lacks them.
//!
//! The checks do not use the product's rule: they only look at what a service declares, and at what runs where.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::id::{ServiceId, TaskId};
use swarm_model::slot::Slot;
use swarm_model::view::View;

use super::{Running, Verdict};

/// What is known about the slots with state or identity.
#[derive(Debug, Default)]
pub struct State {
    /// The services with state or identity, and whether they have data.
    services: BTreeMap<ServiceId, bool>,
    /// The machine on which each slot with data ran first.
    homes: BTreeMap<(ServiceId, Slot), u32>,
    started: BTreeSet<TaskId>,
}

impl State {
    /// Learns the services of `view`.
    pub fn learn(&mut self, view: &View) {
        for service in view.services.values() {
            let has_data = !service.template.runtime.program().mounts.is_empty();
            if has_data || service.spec.failover.identity {
                self.services.insert(service.id, has_data);
            }
        }
    }

    /// Checks `running`, the running tasks of all machines. Returns the number of newly started tasks with state
    /// or identity.
    ///
    /// # Errors
    /// When a slot runs twice, or without its data.
    pub fn see(&mut self, running: &BTreeSet<Running>) -> Result<usize, String> {
        let known = self.started.len();
        let mut before: Option<&Running> = None;
        for task in running {
            let Some(has_data) = self.services.get(&task.service).copied() else { continue };
            if let Some(other) =
                before.filter(|it| (it.service, it.slot) == (task.service, task.slot))
            {
                return Err(format!(
                    "S: slot {} of service {} runs twice: {} on n{}, {} on n{}",
                    task.slot,
                    task.service.short(),
                    other.task.short(),
                    other.machine,
                    task.task.short(),
                    task.machine
                ));
            }
            before = Some(task);
            if self.started.insert(task.task) && has_data {
                self.is_at_home(task)?;
            }
        }
        Ok(self.started.len() - known)
    }

    fn is_at_home(&mut self, task: &Running) -> Verdict {
        let home = *self.homes.entry((task.service, task.slot)).or_insert(task.machine);
        if home == task.machine {
            return Ok(());
        }
        let (slot, service, machine) = (task.slot, task.service.short(), task.machine);
        Err(format!(
            "V: slot {slot} of service {service} starts empty on n{machine}: its data are on n{home}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_copy_and_start_on_another_machine_are_found() {
        let service = ServiceId::from_raw(1);
        let on = |task, machine| Running {
            service,
            slot: Slot::Replica(1),
            task: TaskId::from_raw(task),
            machine,
        };
        let mut state = State { services: [(service, true)].into(), ..State::default() };
        assert_eq!(state.see(&[on(1, 1)].into()), Ok(1));
        assert_eq!(state.see(&[on(2, 1)].into()), Ok(1));
        assert!(state.see(&[on(2, 1), on(3, 1)].into()).is_err_and(|it| it.starts_with("S:")));
        assert!(state.see(&[on(4, 2)].into()).is_err_and(|it| it.starts_with("V:")));
    }
}
