//! If slots of different services share a declared folder, places these slots on the same node, as for a volume.
//!
//! Each slot has its own record of the folder. A slot without a record follows the slot with the same number of
//! another service, unless its constraints exclude that node. A task that runs without a record is not followed,
//! because its folder is on a network file system.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::anchor::{Folder, folders};
use swarm_model::feature::Feature;
use swarm_model::id::{NodeId, ServiceId};
use swarm_model::service::Service;
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;

use crate::enforcer::meets_constraints;
use crate::volume_affinity::Home;

/// The users of declared folders.
#[derive(Debug, Default)]
pub(super) struct FolderColocation {
    /// The services that declare each path.
    users: BTreeMap<String, Vec<ServiceId>>,
    /// For each pair of service and slot number: the node of a task that does not run yet.
    starting: BTreeMap<(ServiceId, u32), NodeId>,
    /// The services whose tasks are in `starting`.
    loaded: BTreeSet<ServiceId>,
}

/// The folders that `service` may share. A path with a template may differ between services.
pub(super) fn shareable(service: &Service) -> impl Iterator<Item = Folder<'_>> {
    folders(&service.spec, &service.template).filter(|it| it.is_declared && !it.path.contains("{{"))
}

impl FolderColocation {
    /// Collects the services that share a folder with `own`. Tasks on nodes that accept no new tasks are ignored.
    pub(super) fn load(&mut self, view: &View, own: &Service) {
        let mut new = Vec::new();
        for Folder { path, .. } in shareable(own) {
            self.users.entry(path.to_owned()).or_insert_with(|| {
                let users = view.services_with(Feature::Binds(path));
                let users = Vec::from_iter(
                    users.filter(|it| shareable(it).any(|it| it.path == path)).map(|it| it.id),
                );
                new.extend(users.iter().copied().filter(|id| self.loaded.insert(*id)));
                users
            });
        }
        for service in new {
            let active = view.tasks_of(service).filter(|task| task.is_active());
            for task in active.filter(|task| task.status.state < ObservedState::Running) {
                let node =
                    task.node.filter(|id| view.nodes.get(id).is_some_and(|it| it.takes_tasks()));
                if let Some((node, number)) = node.zip(task.slot.ordinal()) {
                    self.add(service, number, node);
                }
            }
        }
    }

    /// Records that the task of `service` in slot `number` is about to start on `node`.
    pub(super) fn add(&mut self, service: ServiceId, number: u32, node: NodeId) {
        self.starting.insert((service, number), node);
    }

    /// The location of the data for slot `number` of `service`, if another service was the first to use one of the
    /// folders.
    pub(super) fn home(&self, view: &View, service: &Service, number: u32) -> Home {
        let allows = |node: &NodeId| {
            view.nodes.get(node).is_some_and(|node| meets_constraints(service, node))
        };
        for folder in shareable(service) {
            let users = self.users.get(folder.path).into_iter().flatten();
            let others = users.filter(|id| **id != service.id);
            let recorded = others
                .clone()
                .filter_map(|id| folder.store(&view.services.get(id)?.spec, number).node(view));
            let starting = others.filter_map(|id| self.starting.get(&(*id, number)).copied());
            if let Some(node) = recorded.chain(starting).find(allows) {
                return Home::On { node, volume: folder.store(&service.spec, number).id };
            }
        }
        Home::Anywhere
    }
}
