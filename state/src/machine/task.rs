//! Statuses of tasks, as reported by agents, and requests to move tasks. Observed states only move forward.

use swarm_model::command::{RELOCATIONS_MAX, REPORTS_MAX, Relocation, StatusReport};
use swarm_model::event::{Action, Subject};
use swarm_model::id::{NodeId, TaskId};
use swarm_model::outcome::{Done, Kind, Outcome, Rejection};
use swarm_model::slot::Slot;
use swarm_model::spec_error::SpecError;
use swarm_model::task::{Eviction, Task};
use swarm_model::task_state::ObservedState;

use super::{Change, DONE};
use crate::mistake::{Mistake, plant, planted};

impl Change<'_> {
    pub(super) fn report_status(&mut self, node: NodeId, reports: &[StatusReport]) -> Outcome {
        let invalid = |error| Rejection::Invalid { kind: Kind::Task, error };
        if reports.len() > REPORTS_MAX {
            let reason = format!(
                "{} reports are more than the {REPORTS_MAX} allowed at once",
                reports.len()
            );
            return Err(invalid(SpecError::new("Reports", reason)));
        }
        for report in reports {
            report.status.validate().map_err(invalid)?;
        }
        for report in reports {
            let Some(task) = self.view.tasks.get(&report.task) else { continue };
            let mut own = task.node == Some(node);
            let mut newer =
                report.status.state >= task.status.state && !task.status.state.is_terminal();
            plant(Mistake::TrustForeignStatus, &mut own, true);
            plant(Mistake::StatusGoesBack, &mut newer, true);
            if own && newer && report.status != task.status {
                let mut task = Task::clone(task);
                // After a restart in place, the task has to prove itself again.
                if report.status.restarts.is_some_and(|it| it.count > 0)
                    && report.status.restarts != task.status.restarts
                {
                    task.ran_at = task.ran_at.map(|_earlier| self.now);
                }
                task.observe(report.status.clone());
                // Older releases cannot read a snapshot in which `ran_at` is set. The field is therefore set only
                // for tasks that belong to an update or have a health probe.
                let is_timed = task.update.is_some() || task.template.health.is_some();
                if task.status.state == ObservedState::Running && is_timed {
                    task.ran_at = task.ran_at.or(Some(self.now));
                }
                self.note_data(&task);
                let ended = task.status.state.is_terminal().then(|| task.clone());
                self.put_task(task, Action::Update);
                if let Some(task) = ended {
                    self.count_end(&task);
                    self.remove_at_end(&task);
                }
            } else {
                self.plant_count_twice(report.task);
            }
        }
        DONE
    }

    /// Does nothing unless a test has turned on the deliberate bug `CountTwice`. With that bug, a report that
    /// should be ignored causes a complete task to be counted a second time.
    fn plant_count_twice(&mut self, id: TaskId) {
        if !planted(Mistake::CountTwice) {
            return;
        }
        let Some(task) = self.view.tasks.get(&id) else { return };
        if task.status.state == ObservedState::Complete {
            self.count_end(&Task::clone(task));
        }
    }

    /// Requests that running tasks are replaced by tasks on other nodes.
    pub(super) fn evict(&mut self, moves: &[Relocation]) -> Outcome {
        if moves.len() > RELOCATIONS_MAX {
            let reason = format!(
                "{} tasks are more than the {RELOCATIONS_MAX} allowed at once",
                moves.len()
            );
            let error = SpecError::new("Moves", reason);
            return Err(Rejection::Invalid { kind: Kind::Task, error });
        }
        let (mut applied, mut refused) = (0, 0);
        for relocation in moves {
            match self.relocate(*relocation) {
                Some(()) => applied += 1,
                None => refused += 1,
            }
        }
        Ok(Done::Plan { applied, refused })
    }

    fn relocate(&mut self, Relocation { task, version, to }: Relocation) -> Option<()> {
        let mut task = self.task_at(task, version)?;
        let runs = task.is_active() && task.status.state == ObservedState::Running;
        let replicated = match task.slot {
            Slot::Replica(_) => true,
            Slot::Node(_) | Slot::Job { .. } | Slot::JobNode { .. } => false,
        };
        let leads_on = task.node.is_some_and(|node| node != to);
        let known = self.view.nodes.contains_key(&to);
        if !(runs && replicated && leads_on && known) {
            return None;
        }
        task.eviction = Some(Eviction::Rebalanced { at: self.now, to });
        self.put_task(task, Action::Update);
        Some(())
    }

    /// Stores a changed task, assigns or releases its addresses, and emits the event.
    pub(super) fn put_task(&mut self, mut task: Task, action: Action) {
        match action {
            Action::Create => {}
            Action::Update | Action::Remove => task.meta.touch(self.at, self.now),
        }
        self.note_readiness(&mut task);
        self.address_task(&task);
        self.emit_task(&task, action);
        self.view.put_task(task);
    }

    pub(super) fn emit_task(&mut self, task: &Task, action: Action) {
        let subject = Subject::Task { task: task.id, service: task.service, node: task.node };
        let name = self.task_name(task);
        let attributes = [
            ("state", task.status.state.to_string()),
            ("desired", task.desired.to_string()),
            ("node", task.node.map(|node| node.to_string()).unwrap_or_default()),
            ("error", task.status.error.clone()),
            ("preempted_by", task.eviction.map(preempted_by).unwrap_or_default()),
            ("moves_to", task.eviction.map(moves_to).unwrap_or_default()),
        ];
        let attributes = [&attributes[..], &self.container_attributes(task, action)].concat();
        self.emit(subject, action, &name, &attributes);
    }

    pub(super) fn task_name(&self, task: &Task) -> String {
        let service = self.view.services.get(&task.service);
        let service = service.map_or("?", |service| service.spec.name.as_str());
        match task.slot {
            Slot::Replica(number) => format!("{service}.{number}"),
            Slot::Node(node) => format!("{service}.{}", node.short()),
            Slot::Job { .. } => format!("{service}.{}", task.slot),
            Slot::JobNode { run, node } => format!("{service}.run{run}.{}", node.short()),
        }
    }
}

fn preempted_by(eviction: Eviction) -> String {
    match eviction {
        Eviction::Preempted { by } => by.to_string(),
        Eviction::Rebalanced { .. } => String::new(),
    }
}

fn moves_to(eviction: Eviction) -> String {
    match eviction {
        Eviction::Preempted { .. } => String::new(),
        Eviction::Rebalanced { to, .. } => to.to_string(),
    }
}
