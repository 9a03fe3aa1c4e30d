//! Removes the data that a move or a restore has replaced, after the node has run for another day. Also removes
//! the snapshots that have stayed behind after a move or a deletion of the data, when their volume is removed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_data::guard::{KEPT, Step, judge};
use swarm_model::id::ObjectId;
use swarm_model::view::View;
use swarm_volumes::{Snapshot, SnapshotKind};
use tokio::time::{Instant, sleep};

use super::report;
use crate::core::Core;
use crate::data::inventory;

const CHECK_EVERY: Duration = Duration::from_secs(3600);

/// Never returns. Has no timer once nothing is left to expire.
pub(super) async fn run(core: &Core) {
    // A volume that this process has never known may only be missing from a restored state.
    let (mut known, mut ages) = (BTreeSet::new(), Ages::new());
    loop {
        let (volumes, before) = (core.volumes.clone(), core.consensus.view());
        let mut old = inventory::list_snapshots(core).await;
        let select = move || {
            old.retain(|it| {
                it.kind.expires()
                    || it.kind == SnapshotKind::Manual && volumes.find(it.volume).is_none()
            });
            old
        };
        let mut old = core.work.run(select).await;
        known.extend(existing(&before, &old));
        drop(before);
        count_ages(core, &mut old, &mut ages).await;
        if old.is_empty() {
            core.volumes.deletion().await;
            continue;
        }

        report::catch_up(core).await;
        let view = core.consensus.view();
        let earlier = std::mem::replace(&mut known, existing(&view, &old));
        for Snapshot { volume, name, kind, age, .. } in old {
            let step =
                Step::Expire { name: &name, kind, age, was_known: earlier.contains(&volume) };
            let Ok(verdict) = judge(&view, volume, core.id, step) else { continue };
            let volumes = core.volumes.clone();
            if let Err(error) =
                core.work.run(move || volumes.remove_snapshot(&verdict, volume, &name)).await
            {
                tracing::warn!(volume_id = %volume, %error, "cannot remove the old data of a volume yet");
            }
        }
        drop(view);
        inventory::list_snapshots(core).await;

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

/// The age of each snapshot when this process first saw it, and that instant.
type Ages = BTreeMap<(ObjectId, String), (Duration, Instant)>;

/// Brings the ages of `snapshots` up to date. On a full disk, they advance only in memory.
async fn count_ages(core: &Core, snapshots: &mut [Snapshot], ages: &mut Ages) {
    let mut earlier = std::mem::take(ages);
    for snapshot in snapshots.iter_mut().filter(|it| it.kind.expires() && it.age < KEPT) {
        let (key, stored) = ((snapshot.volume, snapshot.name.clone()), snapshot.age);
        let (first, since) = earlier.remove(&key).unwrap_or((stored, Instant::now()));
        ages.insert(key, (first, since));
        snapshot.age = first + since.elapsed();
        if snapshot.age >= stored + CHECK_EVERY / 2 {
            let (volumes, snapshot) = (core.volumes.clone(), snapshot.clone());
            core.work.run(move || volumes.note_age(&snapshot)).await.ok();
        }
    }
}

/// The volumes of `snapshots` that the cluster has.
fn existing(view: &View, snapshots: &[Snapshot]) -> BTreeSet<ObjectId> {
    snapshots.iter().map(|it| it.volume).filter(|id| view.objects.contains_key(id)).collect()
}
