//! Removes released volumes as soon as no service or task uses them. A volume is released when a user deletes its
//! Kubernetes claim (`PersistentVolumeClaim`). Also ends the removal of volumes whose nodes can no longer report
//! it.

use std::time::Duration;

use swarm_data::lost_data;
use swarm_data::volume_users;
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::feature::Feature;
use swarm_model::kind::Kind;
use swarm_model::object::Declaration as _;
use swarm_model::object::Object;
use swarm_model::view::View;
use swarm_model::volume::VolumeSpec;

use crate::core::Core;
use crate::data::volumes;

/// Pause after a removal that failed.
const RETRY: Duration = Duration::from_millis(500);

/// Runs until cancelled.
pub(super) async fn run(core: &Core) {
    let mut views = core.consensus.task_views();
    let mut removals = volumes::Removals::default();
    loop {
        let view = views.newest();
        let next = next_removal(&view).or_else(|| next_report(&view, &mut removals));
        drop(view);
        if let Some(op) = next
            && let Err(error) = core.consensus.propose(&core.own_command(op)).await
        {
            tracing::debug!(%error, "cannot remove the volume of a deleted claim yet");
            tokio::time::sleep(RETRY).await;
            continue;
        }
        // This fails only if consensus has stopped, and then the daemon exits.
        if views.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// The command that forgets one directory of a removed volume on a removed node.
fn next_report(view: &View, removals: &mut volumes::Removals) -> Option<Op> {
    removals.follow(view).iter().find_map(|volume| {
        let (node, _slots) = lost_data::removed_holders(view, *volume).next()?;
        Some(Op::ReportVolume { node, volume: *volume, has_data: false })
    })
}

/// The command that removes one released and unused volume together with the stored copy of its claim; `None` if
/// there is no such volume. The command carries the objects' versions, so it fails if the claim is applied again
/// in the meantime.
fn next_removal(view: &View) -> Option<Op> {
    let is_released = |it: &VolumeSpec| {
        it.released_at.is_some() && (it.owner.claim().is_some() || it.owner.has_ordinals())
    };
    let is_due = |volume: &Object| {
        VolumeSpec::of(&volume.spec).is_some_and(is_released)
            && volume_users::services(view, volume.id).next().is_none()
            && !view
                .tasks_with(Feature::Uses(volume.id))
                .any(|task| volume_users::uses(task, volume.id))
    };
    let volume = view.objects_with(Feature::Released).find(|it| is_due(it))?;
    let own =
        Edit::RemoveObject { kind: Kind::Volume, id: volume.id, version: volume.meta.version };
    let edits = volume_users::claim_removal(view, volume).into_iter().chain([own]);
    Some(Op::EditAll { edits: edits.collect() })
}
