//! Finds the directories of slots in a volume that has one for each slot, like the volume of a StatefulSet.
//!
//! This module only reads the state, and not the disk.

use std::collections::BTreeMap;

use swarm_model::id::{NodeId, ObjectId};
use swarm_model::task::Task;
use swarm_model::template::stored;
use swarm_model::view::View;
use swarm_model::volume_apart::slot_of;

use crate::volume_users;

/// The names of entries in a volume's top directory, by slot.
pub type SlotDirectories = BTreeMap<u32, String>;

/// The directories of the slots that have data of `volume` on `node`, which may be a removed node. Empty if the
/// slots of a node share the volume's files.
pub fn on(view: &View, volume: ObjectId, node: NodeId) -> SlotDirectories {
    let Some(offset) = offset(view, volume) else { return SlotDirectories::new() };
    let slots = view.volume_data.get(&volume).and_then(|data| data.nodes.get(&node));
    let named = |slot: u32| (slot, slot.saturating_sub(offset).to_string());
    slots.into_iter().flatten().copied().map(slot_of).map(named).collect()
}

/// The number and the directory of `slot`, whether it has data or not.
pub fn of_slot(view: &View, volume: ObjectId, slot: u32) -> Option<(u32, String)> {
    Some((slot, slot.saturating_sub(offset(view, volume)?).to_string()))
}

/// The directories that an import to `node` restores: those of the removed node `lost`, or only that of `slot`.
/// Empty if the import concerns the whole volume.
pub fn to_import(
    view: &View,
    volume: ObjectId,
    node: NodeId,
    lost: Option<NodeId>,
    slot: Option<u32>,
) -> SlotDirectories {
    let Some(holder) = lost.or(slot.map(|_| node)) else { return SlotDirectories::new() };
    let mut all = on(view, volume, holder);
    all.retain(|number, _| slot.is_none_or(|slot| slot == *number));
    all
}

/// A slot's number minus the number of its directory; `None` if `volume` has no directory for each slot.
fn offset(view: &View, volume: ObjectId) -> Option<u32> {
    let mut tops = Vec::new();
    for service in volume_users::services(view, volume) {
        let mounts = service.template.runtime.program().volumes();
        for mount in mounts.filter(|it| it.volume == Some(volume)) {
            tops.push(mount.subpath.as_deref().and_then(|it| it.split('/').next()));
        }
    }
    let all_mount = |template: &str| {
        let template = stored(template);
        !tops.is_empty() && tops.iter().all(|top| *top == Some(template.as_str()))
    };
    // The claims of a StatefulSet outlive its service, and other pods may mount one of them.
    let has_ordinals = view.objects.get(&volume).is_some_and(|it| it.spec.owner().has_ordinals());
    if has_ordinals || all_mount("{{.Task.Index}}") {
        return Some(1);
    }
    all_mount("{{.Task.Slot}}").then_some(0)
}

/// Whether `task` has access to files that an import of `directories` replaces. Without directories, the import
/// replaces all files of the volume.
pub fn is_used_by(task: &Task, volume: ObjectId, directories: &SlotDirectories) -> bool {
    let uses = |slot: &u32| volume_users::uses_data(task, volume, Some(*slot));
    volume_users::has_mounted(task, volume)
        && (directories.is_empty() || directories.keys().any(uses))
}
