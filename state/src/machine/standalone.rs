//! Standalone containers: how they differ from other jobs.

use swarm_model::event::Action;
use swarm_model::outcome::{Kind, Rejection};
use swarm_model::probe::HealthState;
use swarm_model::restart::RestartCondition;
use swarm_model::service::{Service, ServiceSpec};
use swarm_model::spec_error::SpecError;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::task_template::TaskTemplate;

use super::Change;

/// Attributes of an event.
type Attributes = Vec<(&'static str, String)>;

/// The attributes that identify the events of a standalone container, even after the container is removed.
pub(super) fn event_attributes(template: &TaskTemplate) -> Attributes {
    let Some(standalone) = template.standalone() else { return Vec::new() };
    vec![("container_on", standalone.node.to_string()), ("image", template.runtime.image())]
}

/// What has happened to the program of a task between two of its versions.
fn transitions(old: &Task, new: &Task) -> Attributes {
    let (old, new, mut attributes) = (&old.status, &new.status, Vec::new());
    // A short-lived program may exit without ever being reported as running.
    let has_run = new.state == ObservedState::Running || new.exit.is_some();
    if old.state < ObservedState::Running && has_run {
        attributes.push(("started", "true".to_owned()));
    }
    if let Some(exit) = new.exit.filter(|_exit| !old.state.is_terminal()) {
        attributes.push(("exit_code", exit.shell_code().to_string()));
    }
    let [before, now] = [old, new].map(|status| status.health.as_ref().map(|it| it.status));
    match now.filter(|_now| before != now) {
        Some(HealthState::Healthy) => attributes.push(("health", "healthy".to_owned())),
        Some(HealthState::Unhealthy) => attributes.push(("health", "unhealthy".to_owned())),
        Some(HealthState::None | HealthState::Starting) | None => {}
    }
    attributes
}

/// Whether the task of `service` is restarted even after it exits successfully.
pub(super) fn always_restarts(service: &Service) -> bool {
    service.restart_policy().condition == RestartCondition::Any
}

impl Change<'_> {
    /// Checks the change of a service's name and node. Only a standalone container can be renamed.
    pub(super) fn check_identity(&self, old: &Service, new: &ServiceSpec) -> Result<(), Rejection> {
        let invalid = |field, reason| {
            Err(Rejection::Invalid { kind: Kind::Service, error: SpecError::new(field, reason) })
        };
        let node = |template: &TaskTemplate| template.standalone().map(|it| it.node);
        if node(&old.template) != node(&new.task_template) {
            let reason =
                "this setting cannot be added or removed later, and its node cannot change";
            return invalid("TaskTemplate.Runtime.Container.Standalone", reason);
        }
        if old.spec.name == new.name {
            Ok(())
        } else if old.template.standalone().is_none() {
            invalid("Name", "the name of a service cannot change")
        } else if self.view.is_taken(old.spec.home(), Kind::Service, &new.name) {
            Err(Rejection::NameTaken { kind: Kind::Service, name: new.name.to_string() })
        } else {
            Ok(())
        }
    }

    /// The event attributes for a task with a container: start, exit code, health, and image. Call this function
    /// before `task` is stored, because it compares `task` with the stored task.
    pub(super) fn container_attributes(&self, task: &Task, action: Action) -> Attributes {
        if task.template.runtime.container().is_none() {
            return Vec::new();
        }
        let old = self.view.tasks.get(&task.id);
        let mut attributes = old.map(|old| transitions(old, task)).unwrap_or_default();
        if task.template.standalone().is_some() {
            attributes.extend(event_attributes(&task.template));
        } else if !attributes.is_empty() || action == Action::Remove {
            attributes.push(("image", task.template.runtime.image()));
        }
        attributes
    }

    /// Removes a container that has `auto_remove` set, after the container's `task` has ended. Does nothing if the
    /// container was started again.
    pub(super) fn remove_at_end(&mut self, task: &Task) {
        let Some(service) = self.view.services.get(&task.service) else { return };
        let is_wanted = service.template.standalone().is_some_and(|it| it.auto_remove);
        let newest = self.view.newest_run(service.id).map(|run| run.number);
        if is_wanted && !service.removing && newest == task.slot.run() {
            let mut service = Service { removing: true, ..Service::clone(service) };
            service.meta.touch(self.at, self.now);
            self.put_service(service, Action::Remove);
        }
    }
}
