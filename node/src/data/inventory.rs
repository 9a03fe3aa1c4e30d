//! Keeps this node's part of the replicated record of copies up to date. See [`swarm_data::copies`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_data::copies::{self, Copies, SNAPSHOTS_MAX, SnapshotKind};
use swarm_data::holders::{is_entrusted, namespace};
use swarm_data::{lease, reports};
use swarm_model::backoff::Backoff;
use swarm_model::command::Op;
use swarm_model::id::ObjectId;
use swarm_model::ordering::OrderBy as _;
use swarm_model::record::RecordEdit;
use swarm_model::view::View;
use swarm_volumes::Snapshot;
use tokio::time::sleep;

use super::{fence, volumes};
use crate::data::part::Custody;

/// The shortest time between two comparisons.
const PAUSE: Duration = Duration::from_millis(200);
/// The longest pause after a failure. A leader of an earlier version refuses the reports of workers.
const RETRY_MAX: Duration = Duration::from_secs(15);

/// This node's part of the record, including what it has not reported yet.
pub(super) fn own(custody: &Custody, view: &View, id: ObjectId) -> Copies {
    let Copies { ancestors, snapshots, bypassed, .. } =
        custody.inventory.local.borrow().get(&id).cloned().unwrap_or_default();
    let fence = lease::wanted_fence(view, id, custody.id);
    let fence_ms = fence.and_then(|it| it.as_millis().try_into().ok());
    let mut copies = Copies { snapshots, fence_ms, ..Copies::of(view, id, custody.id) };
    if !bypassed.is_empty() && is_entrusted(view, id, custody.id) {
        copies.bypassed = bypassed;
    }
    let current = ancestors.into_iter().filter(|it| reports::may_descend(view, id, custody.id, it));
    current.for_each(|it| copies.descend(it));
    copies
}

/// The present position, which also stores for how long the node has run.
pub(super) async fn position(custody: &Arc<Custody>) -> copies::Position {
    let node = custody.clone();
    custody
        .work
        .run(move || node.inventory.positions.draw(&node.data_dir, &node.consensus.view()))
        .await
}

/// The snapshots on this node. Call it after each change of them, so that the record follows.
pub(super) async fn list_snapshots(custody: &Custody) -> Vec<Snapshot> {
    let volumes = custody.volumes.clone();
    let mut found = custody.work.run(move || volumes.snapshots(None)).await;
    found.retain(|it| it.kind != SnapshotKind::Temporary && copies::is_snapshot_name(&it.name));
    found.order_by_key(|it| it.kind != SnapshotKind::Diverged);
    custody.inventory.local.send_modify(|all| {
        all.values_mut().for_each(|it| it.snapshots.clear());
        for Snapshot { volume, name, kind, .. } in &found {
            let listed = &mut all.entry(*volume).or_default().snapshots;
            listed.extend((listed.len() < SNAPSHOTS_MAX).then(|| (name.clone(), *kind)));
        }
        all.retain(|_, it| *it != Copies::default());
    });
    found
}

fn edits(custody: &Custody, view: &View) -> Vec<RecordEdit> {
    let mut ids = BTreeSet::from_iter(custody.inventory.local.borrow().keys().copied());
    ids.extend(view.backups.keys());
    let mut edits = Vec::new();
    for (id, node) in copies::recorded(view) {
        if namespace(view, id).is_some() {
            ids.extend((node == custody.id).then_some(id));
        } else if custody.leader() == Some(custody.id) {
            edits.extend(Copies::default().edit(view, id, node));
        }
    }
    ids.retain(|id| namespace(view, *id).is_some());
    edits
        .extend(ids.into_iter().filter_map(|id| own(custody, view, id).edit(view, id, custody.id)));
    edits.truncate(reports::EDITS_MAX);
    edits
}

/// Reports what the record lacks. Returns whether that has succeeded; if not, [`run`] tries again.
pub(super) async fn publish(custody: &Custody) -> bool {
    let edits = edits(custody, &custody.consensus.view());
    if edits.is_empty() || custody.leader().is_none() {
        return edits.is_empty();
    }
    let sent = Box::pin(volumes::propose_own(custody, Op::EditRecords(edits), None)).await;
    sent.inspect_err(|error| tracing::debug!(error, "cannot report the copies of volumes yet"))
        .is_ok()
}

/// Runs until the daemon exits, together with the fence that the record promises.
pub(crate) async fn run(custody: Arc<Custody>) {
    let work = futures::future::join(Box::pin(follow(&custody)), Box::pin(fence::run(&custody)));
    custody.tasks.token().run_until_cancelled(work).await;
}

async fn follow(custody: &Custody) {
    list_snapshots(custody).await;
    let (mut local, mut retry) =
        (custody.inventory.local.subscribe(), Backoff::new((PAUSE, RETRY_MAX), custody.id.raw()));
    let is_unused =
        |view: &View| view.backups.is_empty() && copies::recorded(view).next().is_none();
    loop {
        let (before, is_empty) = (custody.consensus.view(), local.borrow_and_update().is_empty());
        if is_empty && is_unused(&before) {
            drop(before);
            let mut views = custody.consensus.cluster_views();
            tokio::select! {
                biased;
                _ = local.changed() => continue,
                true = async { views.wait_for(|view| !is_unused(view)).await.is_ok() } => continue,
            }
        }
        let is_done = publish(custody).await;
        let pause = retry.after(is_done);
        sleep(PAUSE).await;
        let mut views = custody.consensus.views();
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
            () = sleep(pause), if !is_done => {}
        }
    }
}
