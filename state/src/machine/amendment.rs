//! Changes of running tasks, of the notes of nodes, and the removal of runs.

use std::sync::Arc;

use swarm_model::amendment::{AMENDMENT_BYTES_MAX, Amend, Amendment, TaskMetadata};
use swarm_model::event::Action;
use swarm_model::kind::Kind;
use swarm_model::meta::Version;
use swarm_model::node::Node;
use swarm_model::outcome::{Done, Outcome, Rejection};
use swarm_model::pod::ContainerRole;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::spec_error::SpecError;
use swarm_model::task::Task;
use swarm_model::task_template::STOP_GRACE_MAX_MS;

use super::Change;

impl Change<'_> {
    pub(super) fn amend(&mut self, edit: &Amend) -> Outcome {
        match edit {
            Amend::Task { id, version, amendment } => {
                let mut task = self.task_at(*id, *version).ok_or(Rejection::Outdated)?;
                let before =
                    task.amendment.replace(Arc::new(amendment.clone())).unwrap_or_default();
                check(&task, &before, amendment)
                    .map_err(|error| Rejection::Invalid { kind: Kind::Task, error })?;
                self.put_task(task, Action::Update);
            }
            Amend::Node { id, version, notes } => {
                let node = self.view.nodes.get(id).filter(|it| it.meta.version == *version);
                let mut node = Node::clone(node.ok_or(Rejection::Outdated)?);
                check_size(notes.len())
                    .map_err(|error| Rejection::Invalid { kind: Kind::Node, error })?;
                node.notes.clone_from(notes);
                node.meta.touch(self.at, self.now);
                self.put_node(node, Action::Update);
            }
            Amend::DismissRun { service, run } => self.dismiss_run(*service, *run),
            Amend::SettleRun { service } => self.settle_run(*service),
            Amend::ReleasePorts { service } => self.releasing.push(*service),
        }
        Ok(Done::Nothing)
    }

    /// The amendment with which a task of the template `version` starts.
    pub(super) fn first_amendment(
        &self,
        service: &Service,
        version: Version,
        slot: Slot,
    ) -> Option<Arc<Amendment>> {
        let former = self.view.histories.get(&service.id).and_then(|it| it.former(service));
        let spec =
            former.filter(|it| it.template_version == version).map_or(&service.spec, |it| &it.spec);
        (!spec.task_metadata.is_empty()).then(|| {
            let mut amendment = Amendment::default();
            amendment.follow(&TaskMetadata::default(), &spec.task_metadata, slot);
            Arc::new(amendment)
        })
    }

    /// Gives `task`, which has just got its node, the storage of its slot. `None` if the slot has to wait.
    pub(super) fn pass_volumes(&self, task: &mut Task) -> Option<()> {
        let service = self.view.services.get(&task.service).filter(|_| task.node.is_some());
        let all = service.map(|it| it.spec.volumes_of(task.slot)).unwrap_or_default();
        for own in all {
            let node = self.view.nodes.get(&task.node?)?;
            if own.waits() || !own.constraints.iter().all(|it| it.allows(node)) {
                return None;
            }
            Arc::make_mut(task.amendment.get_or_insert_default()).volumes.push(own.clone());
        }
        Some(())
    }

    /// Gives the current tasks the metadata of `service`, which is about to be stored.
    pub(super) fn pass_metadata(&mut self, service: &Service) {
        let new = &service.spec.task_metadata;
        let old = self.view.services.get(&service.id).filter(|it| it.spec.task_metadata != *new);
        let Some(old) = old.map(|it| it.spec.clone()) else { return };
        let is_current =
            |it: &&Arc<Task>| it.template_version == service.template_version && it.takes_slot();
        let tasks: Vec<Task> =
            self.view.tasks_of(service.id).filter(is_current).map(|it| Task::clone(it)).collect();
        for mut task in tasks {
            Arc::make_mut(task.amendment.get_or_insert_default()).follow(
                &old.task_metadata,
                new,
                task.slot,
            );
            self.put_task(task, Action::Update);
        }
    }

    /// Records when `task`, which is about to be stored, has become ready in a paced rollout.
    pub(super) fn note_readiness(&self, task: &mut Task) {
        if self.view.services.get(&task.service).is_some_and(|it| it.spec.rollout.is_some())
            && let Some(old) = self.view.tasks.get(&task.id)
        {
            task.ran_at =
                if task.takes_work() && !old.takes_work() { Some(self.now) } else { old.ran_at };
        }
    }
}

fn check(task: &Task, before: &Amendment, new: &Amendment) -> Result<(), SpecError> {
    if new.stop_grace_ms > Some(STOP_GRACE_MAX_MS) {
        return Err(SpecError::new("StopGraceMs", "must be at most 24h"));
    }
    check_size(new.size())?;
    task.template.validate_images("Images", &new.images)?;
    if new.volumes != before.volumes {
        return Err(SpecError::new("Volumes", "cannot change"));
    }
    if new.guests == before.guests {
        return Ok(());
    }
    if !new.guests.starts_with(&before.guests)
        || task.template.pod().is_none()
        || new
            .guests
            .iter()
            .any(|it| it.lifecycle.role != ContainerRole::Ephemeral || it.runs_first)
    {
        return Err(SpecError::new(
            "Guests",
            "only ephemeral containers can be added, and only to a pod",
        ));
    }
    task.template_with_guests().validate()
}

fn check_size(bytes: usize) -> Result<(), SpecError> {
    if bytes > AMENDMENT_BYTES_MAX {
        let reason = format!("{bytes} bytes are more than the {AMENDMENT_BYTES_MAX} allowed");
        return Err(SpecError::new("Notes", reason));
    }
    Ok(())
}
