//! Finds the data that the cluster has lost, and that tasks wait for.
//!
//! Data are lost if their node was removed, or if their directory has vanished from a node that is still a member.
//! The state records the first case. In the second case, the node's task reports it.

use std::collections::BTreeSet;

use swarm_model::anchor::{StoreName, folders, stores};
use swarm_model::encoding::Format;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::namespace::Namespace;
use swarm_model::node::Reachability;
use swarm_model::service::{Service, ServiceMode};
use swarm_model::task::Task;
use swarm_model::view::View;
use swarm_model::volume_data::remedy;

use crate::volume_users::{VANISHED, awaited_by};

/// The words in the status of a task whose folder is no longer on the task's node.
const FOLDER_VANISHED: &str = " has vanished from this node";

/// One lost directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss<'a> {
    /// The key of the data in `View::volume_data`.
    pub data: ObjectId,
    /// The volume or folder.
    pub name: StoreName<'a>,
    /// The node that had the directory.
    pub node: NodeId,
}

/// The reason why a task of `service` waits for the directory of `volume`.
pub fn vanished(namespace: &Namespace, volume: &str, service: &str) -> String {
    format!(
        "volume {volume}{VANISHED}; bring its directory back, {}",
        remedy(namespace, volume, service)
    )
}

/// The reason why a task of `service` waits for the folder at `path`.
pub fn vanished_folder(namespace: &Namespace, path: &str, service: &str) -> String {
    let swarm = namespace.command();
    format!(
        "folder {path}{FOLDER_VANISHED}; bring it back, or start empty with `{swarm} service accept-loss \
         {service}`"
    )
}

/// Whether `task` waits for a vanished folder.
pub fn awaits_folder(task: &Task) -> bool {
    says(task, FOLDER_VANISHED)
}

fn says(task: &Task, words: &str) -> bool {
    task.holds_node() && (task.status.error.contains(words) || task.status.message.contains(words))
}

/// The lost directories that keep `task` of `service` from starting.
pub fn of_task<'a>(view: &View, service: &'a Service, task: &'a Task) -> Vec<Loss<'a>> {
    if let Some(node) = task.node {
        let volumes = task.template.runtime.program().volumes();
        let awaited = volumes.filter(|mount| awaited_by(task) == Some(mount.name.as_str()));
        let losses = awaited.filter_map(|mount| {
            Some(Loss { data: mount.volume?, name: StoreName::Volume(&mount.name), node })
        });
        let of_folders = stores(&service.spec, &task.template, task.slot)
            .filter(|store| says(task, &format!("{}{FOLDER_VANISHED}", store.name)))
            .map(|store| Loss { data: store.id, name: store.name, node });
        return losses.chain(of_folders).take(1).collect();
    }
    let losses = stores(&service.spec, &task.template, task.slot).filter_map(|store| {
        let node = store.node_for(view, service).filter(|node| !view.nodes.contains_key(node))?;
        Some(Loss { data: store.id, name: store.name, node })
    });
    losses.collect()
}

/// The numbers of the slots of `service` that have no task on a node, or that wait for lost data. Users may copy
/// their folders to another node. With `slot`, only that slot.
pub(crate) fn movable_slots(view: &View, service: &Service, slot: Option<u32>) -> BTreeSet<u32> {
    let replicas = slot_count(service);
    let placed = view.tasks_of(service.id).filter(|task| task.holds_node());
    let placed: BTreeSet<u32> = placed.map(|task| task.slot.number()).collect();
    let idle = slot.map_or(1..=replicas, |slot| slot..=slot).filter(|it| !placed.contains(it));
    let waiting = view
        .tasks_of(service.id)
        .filter(|task| task.is_active() && !of_task(view, service, task).is_empty())
        .filter_map(|task| task.slot.ordinal())
        .filter(|number| slot.is_none_or(|slot| slot == *number));
    idle.chain(waiting).collect()
}

/// The number of slots of `service` that are searched for folders, besides those that have tasks.
fn slot_count(service: &Service) -> u32 {
    match service.spec.mode {
        ServiceMode::Replicated { replicas } => replicas.max(1),
        ServiceMode::Global {} | ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob {} => 1,
    }
}

/// The folders of services that have data on `node`, named for messages. A node that runs a version before 0.7.0
/// records no folders, so the declared folders of its tasks count until it is down.
pub fn folders_on(view: &View, node: NodeId) -> BTreeSet<String> {
    let is_unrecorded = view.nodes.get(&node).is_some_and(|it| {
        it.description.predates(Format::Eighth) && it.status.reachability != Reachability::Down
    });
    let mut names = BTreeSet::new();
    for service in view.services.values().filter(|it| !it.removing) {
        for folder in folders(&service.spec, &service.template) {
            let tasks = view.tasks_of(service.id).filter(|it| it.is_active());
            let here = tasks.filter(|it| it.node == Some(node)).filter_map(|it| it.slot.ordinal());
            let here: Vec<u32> = here.collect();
            let is_used = is_unrecorded && folder.is_declared && !here.is_empty();
            let is_recorded = |number| folder.store(&service.spec, number).node(view) == Some(node);
            if is_used || (1..=slot_count(service)).chain(here).any(is_recorded) {
                names.insert(StoreName::Folder(folder.path).to_string());
            }
        }
    }
    names
}

/// The lost directories of `service`, including those of volumes for which no task waits yet. With `slot`, only
/// the directories of that slot.
pub(crate) fn of_service<'a>(
    view: &'a View,
    service: &'a Service,
    slot: Option<u32>,
) -> Vec<Loss<'a>> {
    let mut losses = Vec::new();
    for mount in service.template.runtime.program().volumes() {
        let Some(data) = mount.volume else { continue };
        let home = |slot| view.volume_data.get(&data).and_then(|it| it.home(slot));
        let nodes = removed_holders(view, data).map(|(node, _slots)| node);
        let nodes = nodes.filter(|node| slot.is_none_or(|slot| home(slot) == Some(*node)));
        losses.extend(nodes.map(|node| Loss { data, name: StoreName::Volume(&mount.name), node }));
    }
    let tasks = view.tasks_of(service.id).filter(|task| task.is_active());
    let tasks = tasks.filter(|task| slot.is_none() || task.slot.ordinal() == slot);
    losses.extend(tasks.flat_map(|task| of_task(view, service, task)));
    let mut seen = BTreeSet::new();
    losses.retain(|loss| seen.insert((loss.data, loss.node)));
    losses
}

/// The removed nodes that had data of a volume, with the slots that used the data.
pub fn removed_holders(
    view: &View,
    volume: ObjectId,
) -> impl Iterator<Item = (NodeId, &BTreeSet<u32>)> {
    let holders = view.volume_data.get(&volume).into_iter().flat_map(|data| &data.nodes);
    holders.filter(|(node, _)| !view.nodes.contains_key(*node)).map(|(node, slots)| (*node, slots))
}
