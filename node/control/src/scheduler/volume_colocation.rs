//! If slots of different services share a new volume, places these slots on the same node.
//!
//! The state machine records the location of a volume's data only when a task is starting. Until then, the data is
//! assumed to be on the node of the first placed task. Without this assumption, services that start together could
//! be placed on different nodes, and each service would get its own copy of the volume.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::anchor::slot_number;
use swarm_model::feature::Feature;
use swarm_model::id::{NodeId, ObjectId, ServiceId};
use swarm_model::service::Service;
use swarm_model::task_template::TaskTemplate;
use swarm_model::view::View;
use swarm_model::volume_apart::is_apart;

use crate::volume_affinity::Home;

/// For each pair of volume and slot number: the services whose tasks use the volume in that slot, and the nodes
/// of those tasks.
#[derive(Debug, Default)]
pub(super) struct VolumeColocation {
    users: BTreeMap<(ObjectId, u32), Vec<(ServiceId, NodeId)>>,
    loaded: BTreeSet<ObjectId>,
}

fn volumes(template: &TaskTemplate) -> impl Iterator<Item = ObjectId> {
    template.runtime.program().node_volumes().filter_map(|volume| volume.volume)
}

impl VolumeColocation {
    /// Collects the active tasks that use the volumes of `service`, once for each volume. Tasks on nodes that
    /// accept no new tasks are ignored.
    pub(super) fn load(&mut self, view: &View, service: &Service) {
        for volume in volumes(&service.template).filter(|it| self.loaded.insert(*it)) {
            let active = view.tasks_with(Feature::Uses(volume)).filter(|task| task.is_active());
            for task in active.filter(|task| volumes(&task.template).any(|it| it == volume)) {
                let node =
                    task.node.filter(|id| view.nodes.get(id).is_some_and(|it| it.takes_tasks()));
                if let Some((node, number)) = node.zip(slot_number(&task.template, task.slot)) {
                    self.users.entry((volume, number)).or_default().push((task.service, node));
                }
            }
        }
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
            self.users.entry((volume, number)).or_default().push((service, node));
        }
    }

    /// The location of the data for slot `number` of `service`, if another service was the first to use one of the
    /// volumes.
    pub(super) fn home(&self, view: &View, service: &Service, number: u32) -> Home {
        let used = |volume| {
            if swarm_model::anchor::is_shared(view, volume) {
                let (_, node) = self
                    .users
                    .range((volume, 0)..=(volume, u32::MAX))
                    .find_map(|it| it.1.first())?;
                return Some(Home::On { node: *node, volume });
            }
            let mut users = self.users.get(&(volume, number))?.iter().copied();
            let (user, node) = users.find(|(_, node)| !is_apart(view, service, volume, *node))?;
            (user != service.id).then_some(Home::On { node, volume })
        };
        volumes(&service.template).find_map(used).unwrap_or_default()
    }
}
