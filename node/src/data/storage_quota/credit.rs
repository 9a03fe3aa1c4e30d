//! The room that a restore has in a storage quota. The data that it replaces no longer count afterwards.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use swarm_data::origin::Origin;
use swarm_file::Budget;
use swarm_model::namespace::Namespace;
use swarm_model::transfer::{Transfer, TransferPart};
use swarm_model::view::View;

use super::measure;
use crate::worker::Worker;

fn namespace(view: &View, transfer: &Transfer) -> Namespace {
    let volume = transfer.parts.first().and_then(|it| view.objects.get(&it.volume));
    volume.map(|it| it.spec.namespace().clone()).unwrap_or_default()
}

/// Waits for the earlier restores of a namespace with a quota, as each may take all of its room.
pub(crate) async fn await_turn(worker: &Worker, transfer: &Transfer) {
    let own = namespace(&worker.consensus.view(), transfer);
    let is_earlier = |view: &View, other: &Transfer| {
        other.id != transfer.id
            && (other.to, other.is_move(), other.result()) == (worker.id, false, None)
            && (other.locks(worker.id) || (other.since, other.id) < (transfer.since, transfer.id))
            && namespace(view, other) == own
    };
    if worker.storage.usage(&own).is_some() {
        let mut views = worker.consensus.views();
        drop(views.wait_for(|view| !view.transfers.values().any(|it| is_earlier(view, it))).await);
    }
}

/// The budget for all new files of `transfer`. Blocking.
pub(crate) fn restore_budget(worker: &Worker, transfer: &Transfer) -> Arc<dyn Budget> {
    let view = worker.consensus.view();
    let namespace = namespace(&view, transfer);
    let Some((quota, used)) = worker.storage.usage(&namespace) else {
        return worker.storage.budget(namespace);
    };
    // The ledger may not have the previous restore yet.
    let used = used.max(measure::namespace(worker, &view, &namespace, &[]).total);
    let size = |part: &TransferPart| {
        worker.volumes.size(part.volume, &Vec::from_iter(part.slots.values().cloned()))
    };
    let (mut replaced, mut earlier) = (0, 0);
    if transfer.from == Some(transfer.to) {
        replaced = transfer.parts.iter().map(size).sum();
        // Only the latest replaced data are free, so those of the previous restore begin to count.
        if !transfer
            .parts
            .iter()
            .any(|it| Origin::parse(&it.origin).is_some_and(|it| it.discards_old))
        {
            earlier = measure::free_of_charge(worker, &view, &namespace);
        }
    }
    let limit = quota.saturating_add(replaced).saturating_sub(used).saturating_sub(earlier);
    Arc::new(Credit { limit, taken: AtomicU64::new(0) })
}

#[derive(Debug)]
struct Credit {
    limit: u64,
    taken: AtomicU64,
}

impl Budget for Credit {
    fn take(&self, bytes: u64) -> bool {
        self.taken.fetch_add(bytes, Ordering::Relaxed);
        self.has_room(0)
    }

    fn has_room(&self, bytes: u64) -> bool {
        self.taken.load(Ordering::Relaxed).saturating_add(bytes) <= self.limit
    }

    fn invalidate(&self) {}
}
