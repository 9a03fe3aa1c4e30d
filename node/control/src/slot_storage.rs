//! Finds the node for a slot that has storage of its own: see [`swarm_model::slot_volume`].

use swarm_model::id::{NodeId, ObjectId};
use swarm_model::node::Node;
use swarm_model::service::Service;
use swarm_model::slot::Slot;
use swarm_model::view::View;

/// The node of `slot`, and the volume that ties the slot to it. `None` if any node has the storage.
///
/// # Errors
/// Why the slot has to wait.
pub(crate) fn node(
    view: &View,
    service: &Service,
    slot: Slot,
) -> Result<Option<(NodeId, ObjectId)>, String> {
    let all = service.spec.volumes_of(slot);
    if let Some(own) = all.iter().find(|it| it.waits()) {
        return Err(format!("waits for a free persistent volume for {}", own.volume));
    }
    let is_local = all.iter().any(|it| it.directory.is_some());
    let Some(tie) = all.iter().find(|it| it.directory.is_some() || !it.constraints.is_empty())
    else {
        return Ok(None);
    };
    let fits = |node: &&Node| {
        let own = all.iter().flat_map(|it| &it.constraints);
        own.chain(&service.template.placement.constraints).all(|it| it.allows(node))
    };
    // Among several nodes, a directory is most likely on that of the slot's last task.
    let placed = view.tasks_in(service.id, slot).filter(|it| it.node.is_some());
    let last = placed.max_by_key(|it| it.meta.created_at).and_then(|it| it.node);
    let rank = |node: &&Node| {
        let is_open = node.takes_tasks() && crate::taints::admits(view, service, node);
        let lot = swarm_model::fnv::hash128(
            slot.number().to_le_bytes().into_iter().chain(node.id.raw().to_le_bytes()),
        );
        (last == Some(node.id) && (is_local || is_open), is_open, lot)
    };
    let node = view.nodes.values().map(|it| &**it).filter(fits).max_by_key(rank);
    let node = node
        .ok_or_else(|| format!("no suitable node has the persistent volume for {}", tie.volume))?;
    let mount = service.template.runtime.program().volumes().find(|it| it.name == tie.volume);
    Ok(Some((node.id, mount.and_then(|it| it.volume).unwrap_or_default())))
}
