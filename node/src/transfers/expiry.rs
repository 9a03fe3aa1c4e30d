//! Removes the data that a move or a restore has replaced, a day later. Also removes the snapshots that have
//! stayed behind after a move or a deletion of the data, when their volume is removed.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_model::id::ObjectId;
use swarm_model::node::Reachability;
use swarm_model::view::View;
use swarm_volumes::{Snapshot, SnapshotKind};
use tokio::time::sleep;

use super::report;
use crate::core::Core;

const KEPT: Duration = Duration::from_secs(24 * 3600);
const CHECK_EVERY: Duration = Duration::from_secs(3600);

/// Never returns. Has no timer once nothing is left to expire.
pub(super) async fn run(core: &Core) {
    // A volume that this process has never known may only be missing from a restored state.
    let mut known = BTreeSet::new();
    loop {
        let (volumes, before) = (core.volumes.clone(), core.consensus.view());
        let list = move || {
            let mut all = volumes.snapshots(None);
            all.retain(|it| {
                expires(it) || it.kind == SnapshotKind::Manual && volumes.find(it.volume).is_none()
            });
            all
        };
        let mut old = core.work.run(list).await;
        known.extend(existing(&before, &old));
        drop(before);
        if old.is_empty() {
            core.volumes.deletion().await;
            continue;
        }
        report::catch_up(core).await;
        let (view, now) = (core.consensus.view(), core.clock.now());
        let earlier = std::mem::replace(&mut known, existing(&view, &old));
        old.retain(|it| {
            earlier.contains(&it.volume) && !known.contains(&it.volume)
                || expires(it) && now.since(it.created_at) >= KEPT && !may_be_last(&view, core, it)
        });
        drop(view);
        for Snapshot { volume, name, .. } in old {
            let volumes = core.volumes.clone();
            if let Err(error) = core.work.run(move || volumes.remove_snapshot(volume, &name)).await
            {
                tracing::warn!(volume_id = %volume, %error, "cannot remove the old data of a volume yet");
            }
        }
        let mut views = core.consensus.views();
        let removal = async {
            views
                .wait_for(|view| known.iter().any(|id| !view.objects.contains_key(id)))
                .await
                .is_ok()
        };
        tokio::select! {
            biased;
            true = removal => {}
            () = core.volumes.deletion() => {}
            () = sleep(CHECK_EVERY) => {}
        }
    }
}

/// The volumes of `snapshots` that the cluster has.
fn existing(view: &View, snapshots: &[Snapshot]) -> BTreeSet<ObjectId> {
    snapshots.iter().map(|it| it.volume).filter(|id| view.objects.contains_key(id)).collect()
}

fn expires(snapshot: &Snapshot) -> bool {
    matches!(snapshot.kind, SnapshotKind::Moved | SnapshotKind::Replaced)
}

/// Whether the data that have replaced `old` may be lost. A recovery can also make the cluster forget the move.
fn may_be_last(view: &View, core: &Core, old: &Snapshot) -> bool {
    let is_ready =
        |id| view.nodes.get(id).is_some_and(|it| it.status.reachability == Reachability::Ready);
    view.volume_data.get(&old.volume).is_some_and(|data| !data.nodes.keys().all(is_ready))
        || view
            .tasks_on(core.id)
            .any(|it| crate::volumes::uses(it, old.volume) && !it.status.runs())
}
