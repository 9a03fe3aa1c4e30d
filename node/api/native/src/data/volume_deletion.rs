//! Deletes a volume's data on one node. The data on other nodes are never touched.

use std::sync::Arc;

use swarm_control::node_names::NodeNames;
use swarm_control::task_name;
use swarm_data::{lost_data, volume_users};
use swarm_gate::backend::ProposeError;
use swarm_gate::remote::request::{Reach, VolumeAsk, VolumeOperation};
use swarm_model::command::Op;
use swarm_model::encoding::Format;
use swarm_model::feature::Feature;
use swarm_model::id::{NodeId, RequestId};
use swarm_model::kind::Kind;
use swarm_model::node::Reachability;
use swarm_model::object::Object;
use swarm_model::outcome::Rejection;
use swarm_model::service::Service;
use swarm_model::view::View;

use crate::errors::ApiError;
use crate::serving::call::Call;
use crate::serving::request::Write;
use crate::serving::resolve;
use crate::state::Api;
use crate::tasks::session;

/// How many times a removal is evaluated again if other users change the cluster at the same time. The limit is
/// high because Compose removes all volumes and networks of a project at once.
const TRIES: usize = 64;

/// Deletes the data of a volume on one node. The volume stays, and a later task gets an empty directory.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/volumes/{ref}/data", tag = "volumes",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("node" = Option<String>, Query, description = "id, host name, or `self`, which is the default"),
        ("slot" = Option<u32>, Query, description = "delete only this slot's subpath `{{.Task.Index}}`"),
        ("keep" = Option<bool>, Query, description = "with `slot`: keep the files under another name")),
    responses((status = 204, description = "deleted"))))]
pub(crate) async fn delete_data(
    api: &Call,
    reference: &str,
    node: &str,
    slot: Option<u32>,
    keep: bool,
) -> Result<(), ApiError> {
    let write = api.write()?;
    let view = current(api).await?;
    let operation = match (slot, keep) {
        (Some(slot), true) => VolumeOperation::SetAside { slot },
        (None, true) => return Err(ApiError::invalid("keep needs a slot")),
        (slot, false) => VolumeOperation::Delete { slot },
    };
    let volume = find(&view, reference)?;
    let lost = lost_data::removed_holders(&view, volume.id).find(|(it, _)| it.to_string() == node);
    if let Some((node, _slots)) = lost {
        api.propose(&write, Op::SettleLoss { data: volume.id, node, slot, heir: None }).await?;
        return Ok(());
    }
    let node = resolve::node(&view, node, api.backend.node_id())?;
    delete(api, &view, volume, node.id, slot, operation).await
}

/// Removes a volume from this node, as Docker does. The volume itself is only removed from the cluster if no other
/// node stores its data or uses the volume.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/volumes/{ref}/local", tag = "volumes",
    params(("ref" = String, Path, description = "id, name, or unique prefix of the id"),
        ("prune" = Option<bool>, Query, description = "also refuse if a service uses the volume on other nodes")),
    responses((status = 204, description = "this node has no data of the volume any more"))))]
pub(crate) async fn remove_local(
    api: &Call,
    reference: &str,
    is_pruned: bool,
) -> Result<(), ApiError> {
    let write = api.write()?;
    let here = api.backend.node_id();
    for _try in 0..TRIES {
        let view = current(api).await?;
        let volume = find(&view, reference)?;
        check_unused(&view, volume, here, is_pruned)?;
        if is_needed_elsewhere(&view, volume, here) {
            let has_data = view.volumes_on(here).any(|it| it.id == volume.id);
            return if has_data {
                delete(api, &view, volume, here, None, VolumeOperation::Delete { slot: None }).await
            } else {
                Ok(())
            };
        }
        // Data can appear on another node only if a service is created or changed. If that happens after the check
        // above, the revision no longer equals `if_revision`, and the removal is refused.
        let write =
            Write { if_revision: Some(view.revision), caller: write.caller.clone(), ..write };
        let request = RequestId::from_raw(api.backend.draw_id());
        match api.try_propose(&write, request, Op::remove_object(Kind::Volume, volume.id)).await {
            Err(ProposeError::Rejected(Rejection::RevisionConflict { .. })) => {}
            Err(error) => return Err(api.refused(error)),
            Ok(_applied) => return Ok(()),
        }
    }
    Err(ApiError::conflict("other users keep changing the cluster; nothing was removed: try again"))
}

/// The state with all committed changes. An older state is not enough, because it might not show that another node
/// has data of the volume.
async fn current(api: &Api) -> Result<Arc<View>, ApiError> {
    let lost =
        |_stale| ApiError::no_quorum(format!("no quorum: {}; nothing was deleted", api.standing()));
    api.barrier().await.map_err(lost)?;
    Ok(api.backend.view())
}

fn find<'a>(view: &'a View, reference: &str) -> Result<&'a Object, ApiError> {
    let volume = resolve::object(view, Kind::Volume, reference)?;
    resolve::certain(Kind::Volume, reference, volume.spec.name().as_str())?;
    Ok(volume)
}

fn has_data_elsewhere(view: &View, volume: &Object, here: NodeId) -> bool {
    let is_other = |node: &NodeId| *node != here && view.nodes.contains_key(node);
    view.volume_data.get(&volume.id).is_some_and(|data| data.nodes.keys().any(is_other))
}

/// Whether the volume has to stay in the cluster after it is removed from the node `here`.
fn is_needed_elsewhere(view: &View, volume: &Object, here: NodeId) -> bool {
    has_data_elsewhere(view, volume, here)
        || volume_users::services(view, volume.id).next().is_some()
        || view
            .tasks_with(Feature::Uses(volume.id))
            .any(|task| task.node != Some(here) && volume_users::uses(task, volume.id))
}

/// Refuses to remove a volume from the node `here` if a Kubernetes claim, a container or a service needs the
/// volume's data on that node.
fn check_unused(
    view: &View,
    volume: &Object,
    here: NodeId,
    is_pruned: bool,
) -> Result<(), ApiError> {
    let name = volume.spec.name().to_string();
    if let Some(owner) = volume_users::claimant(view, volume) {
        return Err(ApiError::in_use(format!(
            "volume {name} is claimed by {owner}: use `kubectl delete pvc`, or `swarm volume rm` if it is retained"
        )));
    }
    let slots = view.volume_data.get(&volume.id).and_then(|data| data.nodes.get(&here));
    let is_home = slots.is_some_and(|it| !it.is_empty()) || !has_data_elsewhere(view, volume, here);
    let needs = |service: &&Arc<Service>| match service.template.standalone() {
        Some(container) => container.node == here,
        None => {
            is_pruned || is_home || view.tasks_of(service.id).any(|task| task.node == Some(here))
        }
    };
    let users = volume_users::services(view, volume.id).filter(needs);
    let users: Vec<String> = users.map(|it| format!("service {}", it.spec.name)).collect();
    if users.is_empty() {
        Ok(())
    } else {
        Err(Rejection::InUse { kind: Kind::Volume, name, users }.into())
    }
}

/// Asks `node` to delete its data, and waits until the cluster has recorded the deletion.
async fn delete(
    api: &Api,
    view: &View,
    volume: &Object,
    node: NodeId,
    slot: Option<u32>,
    transfer: VolumeOperation,
) -> Result<(), ApiError> {
    let (names, name) = (NodeNames::of(view), volume.spec.name().to_string());
    let place = names.get(node);
    if view.nodes.get(&node).is_some_and(|it| it.status.reachability == Reachability::Down) {
        return Err(ApiError::conflict(format!(
            "volume {name} is on {place}, which is down: try again when it is back; if the node is lost for good, \
             remove it with `swarm node rm --force {place}`"
        )));
    }
    if let Some(task) =
        view.tasks_on(node).find(|task| volume_users::uses_data(task, volume.id, slot))
    {
        let task = task_name(view, task);
        return Err(ApiError::in_use(format!(
            "volume {name} is in use by task {task}: stop it first"
        )));
    }
    // Check the members' versions before deleting anything. If a member runs an older version, the leader would
    // refuse the node's report of the deletion, and the data would already be gone by then.
    let mut nodes = view.nodes.values();
    let is_new = matches!(transfer, VolumeOperation::SetAside { .. });
    let needed = |id: NodeId| if is_new && id == node { Format::Eighth } else { Format::Seventh };
    if let Some(old) = nodes.find(|it| it.description.predates(needed(it.id))) {
        let (old, version) = (names.get(old.id), &old.description.version);
        return Err(ApiError::conflict(format!(
            "a part of volume {name} cannot be deleted while {old} runs version {version}: upgrade it, or delete \
             the data on all nodes with `swarm volume rm {name}`"
        )));
    }
    let ask = VolumeAsk { volume: volume.id, name, transfer };
    let ended = session::call(api, &place, Reach::Volume(ask)).await?;
    if ended.code != 0 {
        return Err(ApiError::conflict(format!("node {place}: {}", ended.message)));
    }
    Ok(())
}
