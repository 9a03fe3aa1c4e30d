//! Changes the networks of a standalone container while it runs.
//!
//! This is the only case in which a task gets another template. The task's node applies the new addresses.

use swarm_model::address::Holder;
use swarm_model::event::Action;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::task::Task;
use swarm_model::task_template::TaskTemplate;

use super::Change;

fn networks(template: &TaskTemplate) -> Vec<ObjectId> {
    template.runtime.program().networks.iter().map(|it| it.network).collect()
}

/// Whether a task with the template `old` can switch to the networks of `new` without a restart.
fn can_follow(old: &TaskTemplate, new: &TaskTemplate) -> bool {
    let has_namespace =
        |it: &TaskTemplate| it.runtime.has_own_network() || !networks(it).is_empty();
    // A forced update replaces the task anyway, and the ports of a task never change.
    old.force_update == new.force_update
        && old.ports == new.ports
        && networks(old) != networks(new)
        && has_namespace(old)
        && has_namespace(new)
}

impl Change<'_> {
    /// If the service `id` is a standalone container, moves its task to the networks in the service's template.
    /// Call this method after the service is stored.
    pub(super) fn reconnect(&mut self, id: ServiceId) {
        let service = self.view.services.get(&id);
        let Some(service) = service.filter(|it| it.template.standalone().is_some()) else { return };
        let (template, template_version) = (service.template.clone(), service.template_version);
        let tasks = self.view.tasks_of(id).filter(|task| task.takes_slot());
        let tasks: Vec<_> =
            tasks.filter(|task| can_follow(&task.template, &template)).cloned().collect();
        let joined = networks(&template);
        for task in tasks {
            for left in networks(&task.template).into_iter().filter(|it| !joined.contains(it)) {
                self.view.set_address(left, Holder::Task(task.id), None);
            }
            // Remove the task and add it again, because the view's counters assume that a task keeps its template.
            self.view.remove_task(task.id);
            let task = Task { template: template.clone(), template_version, ..Task::clone(&task) };
            self.put_task(task, Action::Update);
        }
    }
}
