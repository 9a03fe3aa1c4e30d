//! Keeps this node's part of the replicated record of copies up to date. See [`swarm_data::copies`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_data::copies::{self, Copies, SNAPSHOTS_MAX, SnapshotKind};
use swarm_data::holders::{is_entrusted, namespace};
use swarm_data::{lease, reports};
use swarm_model::command::Op;
use swarm_model::id::ObjectId;
use swarm_model::record::RecordEdit;
use swarm_model::view::View;
use swarm_volumes::Snapshot;
use tokio::time::sleep;

use super::{fence, volumes};
use crate::core::Core;

/// The shortest time between two comparisons.
const PAUSE: Duration = Duration::from_millis(200);
/// The longest pause after a failure. A leader of an earlier version refuses the reports of workers.
const RETRY_MAX: Duration = Duration::from_secs(15);

/// This node's part of the record, including what it has not reported yet.
pub(super) fn own(core: &Core, view: &View, id: ObjectId) -> Copies {
    let Copies { ancestors, snapshots, bypassed, .. } =
        core.inventory.local.borrow().get(&id).cloned().unwrap_or_default();
    let fence = lease::wanted_fence(view, id, core.id);
    let fence_ms = fence.and_then(|it| it.as_millis().try_into().ok());
    let mut copies = Copies { snapshots, fence_ms, ..Copies::of(view, id, core.id) };
    if !bypassed.is_empty() && is_entrusted(view, id, core.id) {
        copies.bypassed = bypassed;
    }
    let current = ancestors.into_iter().filter(|it| reports::may_descend(view, id, core.id, it));
    current.for_each(|it| copies.descend(it));
    copies
}

/// The present position, which also stores for how long the node has run.
pub(super) async fn position(core: &Arc<Core>) -> copies::Position {
    let node = core.clone();
    core.work
        .run(move || node.inventory.positions.draw(&node.data_dir, &node.consensus.view()))
        .await
}

/// The snapshots on this node. Call it after each change of them, so that the record follows.
pub(super) async fn list_snapshots(core: &Core) -> Vec<Snapshot> {
    let volumes = core.volumes.clone();
    let mut found = core.work.run(move || volumes.snapshots(None)).await;
    found.retain(|it| it.kind != SnapshotKind::Temporary && copies::is_snapshot_name(&it.name));
    found.sort_by_key(|it| it.kind != SnapshotKind::Diverged);
    core.inventory.local.send_modify(|all| {
        all.values_mut().for_each(|it| it.snapshots.clear());
        for Snapshot { volume, name, kind, .. } in &found {
            let listed = &mut all.entry(*volume).or_default().snapshots;
            listed.extend((listed.len() < SNAPSHOTS_MAX).then(|| (name.clone(), *kind)));
        }
        all.retain(|_, it| *it != Copies::default());
    });
    found
}

fn edits(core: &Core, view: &View) -> Vec<RecordEdit> {
    let mut ids = BTreeSet::from_iter(core.inventory.local.borrow().keys().copied());
    ids.extend(view.backups.keys());
    let mut edits = Vec::new();
    for (id, node) in copies::recorded(view) {
        if namespace(view, id).is_some() {
            ids.extend((node == core.id).then_some(id));
        } else if core.leader() == Some(core.id) {
            edits.extend(Copies::default().edit(view, id, node));
        }
    }
    ids.retain(|id| namespace(view, *id).is_some());
    edits.extend(ids.into_iter().filter_map(|id| own(core, view, id).edit(view, id, core.id)));
    edits.truncate(reports::EDITS_MAX);
    edits
}

/// Reports what the record lacks. Returns whether that has succeeded; if not, [`run`] tries again.
pub(super) async fn publish(core: &Core) -> bool {
    let edits = edits(core, &core.consensus.view());
    if edits.is_empty() || core.leader().is_none() {
        return edits.is_empty();
    }
    let sent = Box::pin(volumes::propose_own(core, Op::EditRecords(edits), None)).await;
    sent.inspect_err(|error| tracing::debug!(error, "cannot report the copies of volumes yet"))
        .is_ok()
}

/// Runs until the daemon exits, together with the fence that the record promises.
pub(crate) async fn run(core: Arc<Core>) {
    let work = futures::future::join(Box::pin(follow(&core)), Box::pin(fence::run(&core)));
    core.tasks.token().run_until_cancelled(work).await;
}

async fn follow(core: &Core) {
    list_snapshots(core).await;
    let (mut local, mut retry) = (core.inventory.local.subscribe(), PAUSE);
    let is_unused =
        |view: &View| view.backups.is_empty() && copies::recorded(view).next().is_none();
    loop {
        let (before, is_empty) = (core.consensus.view(), local.borrow_and_update().is_empty());
        if is_empty && is_unused(&before) {
            drop(before);
            let mut views = core.consensus.cluster_views();
            tokio::select! {
                biased;
                _ = local.changed() => continue,
                true = async { views.wait_for(|view| !is_unused(view)).await.is_ok() } => continue,
            }
        }
        let is_done = publish(core).await;
        retry = if is_done { PAUSE } else { (retry * 2).min(RETRY_MAX) };
        sleep(PAUSE).await;
        let mut views = core.consensus.views();
        let has_changed = |view: &Arc<View>| {
            !(view.backups.ptr_eq(&before.backups)
                && view.records.ptr_eq(&before.records)
                && view.volume_data.ptr_eq(&before.volume_data)
                && view.objects.ptr_eq(&before.objects)
                && view.services.ptr_eq(&before.services)
                && view.nodes.ptr_eq(&before.nodes))
        };
        tokio::select! {
            biased;
            _ = local.changed() => {}
            true = async { views.wait_for(has_changed).await.is_ok() } => {}
            () = sleep(retry), if !is_done => {}
        }
    }
}
