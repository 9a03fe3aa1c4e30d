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
use crate::data::inventory;
use crate::data::part::Custody;
use crate::worker::Worker;

const CHECK_EVERY: Duration = Duration::from_secs(3600);

/// Never returns. Has no timer once nothing is left to expire.
pub(super) async fn run(custody: &Custody) {
    // A volume that this process has never known may only be missing from a restored state.
    let (mut known, mut ages) = (BTreeSet::new(), Ages::new());
    loop {
        let (volumes, before) = (custody.volumes.clone(), custody.consensus.view());
        let mut old = inventory::list_snapshots(custody).await;
        let select = move || {
            old.retain(|it| {
                it.kind.expires()
                    || it.kind == SnapshotKind::Manual && volumes.find(it.volume).is_none()
            });
            old
        };
        let mut old = custody.work.run(select).await;
        known.extend(existing(&before, &old));
        drop(before);
        count_ages(custody, &mut old, &mut ages).await;
        if old.is_empty() {
            custody.volumes.deletion().await;
            continue;
        }

        report::catch_up(custody).await;
        let view = custody.consensus.view();
        let earlier = std::mem::replace(&mut known, existing(&view, &old));
        for Snapshot { volume, name, kind, age, .. } in old {
            let step =
                Step::Expire { name: &name, kind, age, was_known: earlier.contains(&volume) };
            let Ok(verdict) = judge(&view, volume, custody.id, step) else { continue };
            let volumes = custody.volumes.clone();
            if let Err(error) =
                custody.work.run(move || volumes.remove_snapshot(&verdict, volume, &name)).await
            {
                tracing::warn!(volume_id = %volume, %error, "cannot remove the old data of a volume yet");
            }
        }
        drop(view);
        inventory::list_snapshots(custody).await;

        let mut views = custody.consensus.views();
        let removal = async {
            views
                .wait_for(|view| known.iter().any(|id| !view.objects.contains_key(id)))
                .await
                .is_ok()
        };
        tokio::select! {
            biased;
            true = removal => {}
            () = custody.volumes.deletion() => {}
            () = sleep(CHECK_EVERY) => {}
        }
    }
}

/// The age of each snapshot when this process first saw it, and that instant.
type Ages = BTreeMap<(ObjectId, String), (Duration, Instant)>;

/// Brings the ages of `snapshots` up to date. On a full disk, they advance only in memory.
async fn count_ages(worker: &Worker, snapshots: &mut [Snapshot], ages: &mut Ages) {
    let mut earlier = std::mem::take(ages);
    for snapshot in snapshots.iter_mut().filter(|it| it.kind.expires() && it.age < KEPT) {
        let (key, stored) = ((snapshot.volume, snapshot.name.clone()), snapshot.age);
        let (first, since) = earlier.remove(&key).unwrap_or((stored, Instant::now()));
        ages.insert(key, (first, since));
        snapshot.age = first + since.elapsed();
        if snapshot.age >= stored + CHECK_EVERY / 2 {
            let (volumes, snapshot) = (worker.volumes.clone(), snapshot.clone());
            worker.work.run(move || volumes.note_age(&snapshot)).await.ok();
        }
    }
}

/// The volumes of `snapshots` that the cluster has.
fn existing(view: &View, snapshots: &[Snapshot]) -> BTreeSet<ObjectId> {
    snapshots.iter().map(|it| it.volume).filter(|id| view.objects.contains_key(id)).collect()
}
