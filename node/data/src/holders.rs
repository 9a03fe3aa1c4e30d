//! The nodes that have the live data of a volume, and the transfers that change them.

use std::sync::Arc;

use swarm_model::anchor::StoreName;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::namespace::Namespace;
use swarm_model::node::{Availability, Reachability, Role};
use swarm_model::transfer::Transfer;
use swarm_model::view::View;

use crate::copies::Copies;
use crate::folders;
use crate::origin::Origin;

/// Whether `node` has data of the volume.
pub fn holds(view: &View, id: ObjectId, node: NodeId) -> bool {
    view.volume_data.get(&id).is_some_and(|it| it.nodes.contains_key(&node))
}

/// Like [`holds`], but a worker's own report does not make it one more holder: the leader must have placed a task
/// or a slot there. Data that follow a default get a plan without a user's doing, so their only holder needs
/// evidence too.
pub fn is_entrusted(view: &View, id: ObjectId, node: NodeId) -> bool {
    let Some(data) = view.volume_data.get(&id) else { return false };
    let is_manager = view.nodes.get(&node).is_some_and(|it| it.spec.role == Role::Manager);
    let mut tasks = crate::volume_users::services(view, id).flat_map(|it| view.tasks_of(it.id));
    let has_task = tasks.any(|it| it.node == Some(node));
    let is_alone = || {
        data.nodes.len() == 1
            && (view.backups.get(&id).is_none_or(|it| {
                it.policy.inherited.is_none() || !Copies::of(view, id, node).ancestors.is_empty()
            }) || transfers_of(view, id).any(|it| it.to == node))
    };
    data.nodes
        .get(&node)
        .is_some_and(|slots| !slots.is_empty() || is_manager || has_task || is_alone())
}

/// The slots that have data of the volume on `node`.
pub fn slots(view: &View, id: ObjectId, node: NodeId) -> Vec<u32> {
    let numbers = view.volume_data.get(&id).and_then(|it| it.nodes.get(&node));
    numbers.into_iter().flatten().copied().map(swarm_model::volume_apart::slot_of).collect()
}

/// Whether `node` is a member that is not down.
pub fn is_up(view: &View, node: NodeId) -> bool {
    view.nodes.get(&node).is_some_and(|it| it.status.reachability != Reachability::Down)
}

/// Whether `node` is down or removed. A drained node is expected to be turned off.
pub fn is_lost(view: &View, node: NodeId) -> bool {
    view.nodes.get(&node).is_none_or(|it| {
        it.status.reachability == Reachability::Down && it.spec.availability != Availability::Drain
    })
}

/// The name of a node, for messages.
pub fn host(view: &View, node: NodeId) -> String {
    view.nodes.get(&node).map_or_else(|| node.short(), |it| it.description.hostname.clone())
}

/// The name of a volume or the path of a folder that has a plan, for messages.
pub fn name(view: &View, id: ObjectId) -> &str {
    let volume = view.objects.get(&id).map(|it| it.spec.name().as_str());
    volume.or(folders::of_plan(view, id).map(|it| &*it.path)).unwrap_or_default()
}

/// [`name`] with its noun.
pub fn title(view: &View, id: ObjectId) -> StoreName<'_> {
    folders::of_plan(view, id)
        .map_or(StoreName::Volume(name(view, id)), |it| StoreName::Folder(&it.path))
}

/// The word that names the data in a command.
pub fn reference(view: &View, id: ObjectId) -> String {
    folders::of_plan(view, id).map_or_else(|| name(view, id).to_owned(), ToString::to_string)
}

/// The namespace of a volume or of a folder that has a plan; `None` if `id` is neither.
pub fn namespace(view: &View, id: ObjectId) -> Option<&Namespace> {
    view.objects
        .get(&id)
        .map(|it| it.spec.namespace())
        .or(folders::of_plan(view, id).map(|it| &it.namespace))
}

/// The recent and present moves and restores of the volume.
pub fn transfers_of(view: &View, id: ObjectId) -> impl Iterator<Item = &Arc<Transfer>> {
    view.transfers.values().filter(move |it| it.parts.iter().any(|part| part.volume == id))
}

/// Whether the volume is being moved or restored.
pub fn is_in_transfer(view: &View, id: ObjectId) -> bool {
    transfers_of(view, id).any(|it| it.result().is_none())
}

/// Whether a restore is about to delete the volume's data on `node`, or has done so.
pub fn is_discarded(view: &View, id: ObjectId, node: NodeId) -> bool {
    let mut parts = transfers_of(view, id).filter(|it| it.occupies(node)).flat_map(|it| &it.parts);
    parts.any(|part| Origin::parse(&part.origin).is_some_and(|it| it.discards_old))
}
