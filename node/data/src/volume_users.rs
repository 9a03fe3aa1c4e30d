//! Finds the users of a volume in the state: services, tasks, and Kubernetes claims.

use std::sync::Arc;

use swarm_model::edit::Edit;
use swarm_model::feature::Feature;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::kind::Kind;
use swarm_model::mount::VolumeSource;
use swarm_model::object::Declaration as _;
use swarm_model::object::Object;
use swarm_model::resource::ResourceKey;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::task::Task;
use swarm_model::template::stored;
use swarm_model::view::View;
use swarm_model::volume::VolumeSpec;

use crate::folders;

/// The words in the status of a task whose volume has no directory on the task's node any more.
pub const VANISHED: &str = " has vanished from the disk of this node";

/// The services that mount a volume or write to a folder that has a plan, unless they are being removed.
pub fn services(view: &View, volume: ObjectId) -> impl Iterator<Item = &Arc<Service>> {
    let of_folder =
        folders::of_plan(view, volume).into_iter().flat_map(|it| folders::writers(view, &it.path));
    of_folder.chain(view.services_with(Feature::Uses(volume)).filter(move |service| {
        let mut volumes = service.template.runtime.program().volumes();
        !service.removing && volumes.any(|it| it.volume == Some(volume))
    }))
}

/// Whether `task` is unfinished and has access to a volume's data on the task's node. A volume may have a
/// directory for each slot. If `slot` is given, the question is only about that slot's directory, so a task of
/// another slot does not count if it mounts only its own directory.
pub fn uses_data(task: &Task, volume: ObjectId, slot: Option<u32>) -> bool {
    let is_other = matches!((task.slot, slot), (Slot::Replica(own), Some(slot)) if own != slot);
    let is_own_directory = |mount: &VolumeSource| {
        mount
            .subpath
            .as_ref()
            .is_some_and(|it| it.split('/').next() == Some(&stored("{{.Task.Index}}")))
    };
    let mut mounts =
        task.template.runtime.program().volumes().filter(|it| it.volume == Some(volume));
    uses(task, volume) && !(is_other && mounts.all(is_own_directory))
}

/// The edit that removes the claim from which `volume` was made, if the claim still exists.
pub fn claim_removal(view: &View, volume: &Object) -> Option<Edit> {
    let key = volume.spec.owner().claim()?;
    if view.resources.get(key).is_some() {
        return Some(Edit::RemoveResource { key: key.clone() });
    }
    // Until the migration, a config holds the claim.
    let config = view.objects_owned_by(key).find(|it| it.spec.kind() == Kind::Config)?;
    Some(Edit::RemoveObject { kind: Kind::Config, id: config.id, version: config.meta.version })
}

/// The Kubernetes object that claims a volume: a PersistentVolumeClaim or a StatefulSet. A StatefulSet claims the
/// volume while at least one of its slots has data in the volume.
pub fn claimant<'a>(view: &View, volume: &'a Object) -> Option<&'a ResourceKey> {
    let spec = VolumeSpec::of(&volume.spec)?;
    let data = view.volume_data.get(&volume.id);
    let has_members = data.is_some_and(|it| it.nodes.values().any(|slots| !slots.is_empty()));
    let is_claimed = spec.owner.has_ordinals() && has_members
        || spec.retained.is_some()
        || claim_removal(view, volume).is_some();
    spec.owner.resource.as_deref().filter(|_| is_claimed)
}

/// The task on `node` that uses a volume, if there is one.
pub fn user(view: &View, node: NodeId, volume: ObjectId) -> Option<&Arc<Task>> {
    view.tasks_on(node).find(|task| has_mounted(task, volume))
}

/// Whether `task` uses the volume, and does not wait for lost data instead.
pub fn has_mounted(task: &Task, volume: ObjectId) -> bool {
    uses(task, volume) && awaited_by(task).is_none()
}

/// Whether `task` mounts the volume and has not ended.
pub fn uses(task: &Task, volume: ObjectId) -> bool {
    let template = task.mounted();
    let mut volumes = template.runtime.program().volumes();
    task.holds_node() && volumes.any(|mounted| mounted.volume == Some(volume))
}

/// The name of the volume whose vanished directory `task` waits for.
pub fn awaited_by(task: &Task) -> Option<&str> {
    let texts = [&task.status.error, &task.status.message].into_iter();
    let mut texts = texts.filter(|_| task.holds_node());
    texts.find_map(|text| text.split_once(VANISHED)?.0.rsplit(' ').next())
}
