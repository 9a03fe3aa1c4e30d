//! Keeps slots that share a new volume on one node.
//!
//! The state machine records the location of data only once a program has run. Until then, the node of the first
//! placed task counts as that location. Otherwise, services that start together would each get their own data.

use std::collections::BTreeMap;

use swarm_model::id::{NodeId, ObjectId, ServiceId};
use swarm_model::service::Service;
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;

use crate::volume_affinity::{Home, slot_number};

/// For each volume and slot number: the first service that has a task with them, and the node of that task.
#[derive(Debug, Default)]
pub(super) struct VolumeColocation(BTreeMap<(ObjectId, u32), (ServiceId, NodeId)>);

fn volumes(template: &TaskTemplate) -> impl Iterator<Item = ObjectId> {
    template.runtime.program().volumes().filter_map(|volume| volume.volume)
}

impl VolumeColocation {
    /// The uses by the active tasks on nodes that take tasks.
    pub(super) fn of(view: &View) -> Self {
        let mut uses = Self::default();
        for task in view.tasks.values().filter(|task| task.is_active()) {
            let node = task.node.filter(|id| view.nodes.get(id).is_some_and(|it| it.takes_tasks()));
            if let Some((node, number)) = node.zip(slot_number(&task.template, task.slot)) {
                uses.add(task.service, &task.template, number, node);
            }
        }
        uses
    }

    /// Records that the task of `service` in slot `number` is on `node`.
    pub(super) fn add(
        &mut self,
        service: ServiceId,
        template: &TaskTemplate,
        number: u32,
        node: NodeId,
    ) {
        for volume in volumes(template) {
            self.0.entry((volume, number)).or_insert((service, node));
        }
    }

    /// The location that another service has given to the data for slot `number` of `service`.
    pub(super) fn home(&self, service: &Service, number: u32) -> Home {
        let used = |volume| {
            let (user, node) = *self.0.get(&(volume, number))?;
            (user != service.id).then_some(Home::On { node, volume })
        };
        volumes(&service.template).find_map(used).unwrap_or_default()
    }
}
