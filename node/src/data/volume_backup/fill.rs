//! Fills the new directories of a restore from snapshots or backups, and makes room for them with consent.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use swarm_agent::data::holds::Hold;
use swarm_data::guard::{Step, judge};
use swarm_data::holders::{name, namespace, slots};
use swarm_data::origin::{Origin, source};
use swarm_file::{Budget, DiskReserve, RESERVE_BYTES};
use swarm_model::id::ObjectId;
use swarm_model::transfer::{Transfer, TransferPart};
use swarm_repository::{Error, Repository, Snapshot};
use swarm_volumes::marks::local_content;

use super::access::Access;
use crate::data::live_files;
use crate::data::part::Custody;
use crate::data::storage_quota::{await_turn, restore_budget};
use crate::data::volumes::await_unused;
use crate::propose;
use crate::worker::Worker;

/// A restore that fails with less than this beyond the disk's reserve has run out of room.
const ROOM_MIN: u64 = 1 << 20;
const OVER_QUOTA: &str = "the restored files exceed the storage quota of the namespace: raise it, or remove \
                          snapshots with `swarm volume snapshot --rm`";

/// Fills all parts of `transfer`.
pub(crate) async fn restore(
    custody: &Arc<Custody>,
    transfer: &Arc<Transfer>,
) -> Result<(), String> {
    await_turn(custody, transfer).await;
    let (node, shared) = (custody.clone(), transfer.clone());
    let budget = custody
        .work
        .run(move || check_slots(&node, &shared).map(|()| restore_budget(&node, &shared)))
        .await?;
    let _hold = match transfer.parts.iter().any(|it| origin(it).is_ok_and(|it| it.discards_old)) {
        true => Some(Box::pin(discard_old(custody, transfer, budget.clone())).await?),
        false => None,
    };
    for (number, part) in transfer.parts.iter().enumerate() {
        if part.folder.is_some() {
            Box::pin(fill_folder(custody, transfer, number)).await?;
            continue;
        }
        let (volumes, id) = (custody.volumes.clone(), transfer.id);
        let dir = custody
            .work
            .run(move || volumes.stage(id, number))
            .await
            .map_err(|it| it.to_string())?;
        let Err(why) = fill(custody, part, &dir, budget.clone()).await else { continue };

        let volumes = custody.volumes.clone();
        let is_full =
            custody.work.run(move || volumes.check_room_after(ROOM_MIN, 0).is_err()).await;
        let Origin { repository, discards_old, .. } = origin(part)?;
        return Err(if !budget.has_room(0) {
            format!("{why}; {OVER_QUOTA}")
        } else if is_full
            && transfer.from == Some(custody.id)
            && !repository.is_empty()
            && !discards_old
        {
            format!(
                "{why}; free some space, or add --discard-old, which deletes the present data first"
            )
        } else {
            why
        });
    }
    Ok(())
}

/// A folder is outside of the storage quotas.
async fn fill_folder(
    custody: &Arc<Custody>,
    transfer: &Transfer,
    number: usize,
) -> Result<(), String> {
    let (node, id, plan) = (custody.clone(), transfer.id, transfer.parts[number].volume);
    let from = transfer.from;
    let prepare = move || {
        let view = node.consensus.view();
        let folder = swarm_data::folders::of_plan(&view, plan).ok_or(super::access::OFF)?;
        let path = live_files::resolve(&node, &view, folder)?;
        // The disk of a removed node may be in this machine now.
        if from.is_none_or(|it| !view.nodes.contains_key(&it)) && local_content(&path).is_some() {
            return Err(format!(
                "{} has files on this node, which may be newer: move them away, or keep them with `{} service \
                 accept-loss --node {} {}`",
                folder.path,
                folder.namespace.command(),
                node.id.short(),
                folder.service
            ));
        }
        node.volumes.stage_folder(id, number, &path).map_err(|it| it.to_string())
    };
    let stage = custody.work.run(prepare).await?;
    let view = custody.consensus.view();
    let is_confined = swarm_data::folders::of_plan(&view, plan)
        .is_none_or(|it| swarm_agent::data::folders::is_confined(&view, &it.namespace));
    drop(view);
    let unpack = move |repository: &Repository, backup: &Snapshot, _all: &str| {
        let (into, reserve) = (stage.path(), DiskReserve::new(RESERVE_BYTES));
        match is_confined {
            true => repository.restore_unprivileged(backup, &into, reserve)?,
            false => repository.restore(backup, "", &into, reserve)?,
        }
        stage.sync().map_err(|it| Error::Files(it.to_string()))
    };
    read_backup(custody, &transfer.parts[number], unpack).await.map(drop)
}

/// All slots start once a vanished directory is back, so none may be left out of its restore.
fn check_slots(worker: &Worker, transfer: &Transfer) -> Result<(), String> {
    let view = worker.consensus.view();
    for id in
        transfer.parts.iter().map(|it| it.volume).filter(|it| worker.volumes.find(*it).is_none())
    {
        let is_restored =
            |slot| transfer.parts.iter().any(|it| it.volume == id && it.has_slot(slot));
        if let Some(slot) = slots(&view, id, worker.id).into_iter().find(|it| !is_restored(*it)) {
            return Err(format!(
                "slot {slot} has lost its data on this node too, and would start empty: restore all slots of the \
                 node, with --node and without --slot"
            ));
        }
    }
    Ok(())
}

fn origin(part: &TransferPart) -> Result<Origin<'_>, String> {
    Origin::parse(&part.origin).ok_or_else(|| "the restore names no backup".to_owned())
}

async fn fill(
    custody: &Arc<Custody>,
    part: &TransferPart,
    into: &Path,
    budget: Arc<dyn Budget>,
) -> Result<(), String> {
    let (origin, into) = (origin(part)?, into.to_owned());
    if origin.repository.is_empty() {
        let (volumes, id, name) = (custody.volumes.clone(), source(part), origin.name.to_owned());
        let entries: Vec<String> = part.slots.values().cloned().collect();
        // The undoing of a restore must not fail because of the quota.
        let is_undo = origin.volume.is_none() && origin.name.starts_with("replaced-");
        let budget = (!is_undo).then_some(budget);
        let copy = move || {
            volumes
                .copy_snapshot(id, &name, &entries, &into, budget)
                .map_err(|it| it.to_string())?;
            let missing = entries.iter().find(|it| !into.join(it).is_dir());
            missing.map_or(Ok(()), |it| Err(format!("snapshot {name} has no directory ./{it}/")))
        };
        return custody.work.run(copy).await;
    }
    let unpack = move |repository: &Repository, backup: &Snapshot, entry: &str| {
        let (dir, reserve) =
            (into.join(entry), DiskReserve::new(RESERVE_BYTES).within(Some(budget.clone())));
        if !entry.is_empty() {
            std::fs::create_dir(&dir).map_err(|it| Error::Files(it.to_string()))?;
        }
        repository.restore(backup, entry, &dir, reserve)
    };
    read_backup(custody, part, unpack).await.map(drop)
}

/// Calls the blocking `read` for each directory of the backup that `part` restores.
async fn read_backup<T: Send + 'static>(
    custody: &Arc<Custody>,
    part: &TransferPart,
    read: impl Fn(&Repository, &Snapshot, &str) -> Result<T, Error> + Send + 'static,
) -> Result<Vec<T>, String> {
    let (id, origin) = (source(part), origin(part)?);
    let (path, name) = (origin.repository.to_owned(), origin.name.to_owned());
    let entries =
        Vec::from_iter(part.slots.values().cloned().chain(part.slots.is_empty().then(String::new)));
    let access = Access::new(custody, id, None, false).await?;
    let _cancel = access.control.cancel_on_drop();
    let work = move || -> Result<Vec<T>, Error> {
        let (repository, backup) = access.find(&path, &name)?;
        entries.iter().map(|entry| read(&repository, &backup, entry)).collect()
    };
    custody.work.run(work).await.map_err(|error| {
        let view = custody.consensus.view();
        let is_tenant = namespace(&view, id).is_some_and(|it| view.is_tenant(it));
        // This error names the target, which tenants must not learn.
        if is_tenant && matches!(error, Error::Unavailable(_)) {
            tracing::warn!(volume_id = %id, %error, "cannot read a backup");
            return "the backup target cannot be used: the node's log has the reason".to_owned();
        }
        error.to_string()
    })
}

/// Deletes the old data, once the backups have proven to be readable and to fit. If the restore fails later, the
/// tasks find no directory, and wait.
async fn discard_old(
    custody: &Arc<Custody>,
    transfer: &Transfer,
    budget: Arc<dyn Budget>,
) -> Result<Hold, String> {
    let (step, mut needed) = (Step::Discard(transfer.id), 0);
    let mut restored = BTreeMap::<ObjectId, BTreeSet<String>>::new();
    for (number, part) in transfer.parts.iter().enumerate() {
        judge(&custody.consensus.view(), part.volume, custody.id, step)?;
        needed += read_backup(custody, part, Repository::verify).await?.iter().sum::<u64>();
        restored.entry(part.volume).or_default().extend(part.slots.values().cloned());
        // An earlier daemon may have left a part of the new data.
        let (volumes, id) = (custody.volumes.clone(), transfer.id);
        custody.work.run(move || volumes.stage(id, number)).await.map_err(|it| it.to_string())?;
    }
    if !budget.has_room(needed) {
        return Err(OVER_QUOTA.to_owned());
    }
    let (ids, node) = (Vec::from_iter(restored.keys().copied()), custody.clone());
    custody.work.run(move || check_exchange(&node, &restored, needed)).await?;

    // A backup must not go on with a directory that is being emptied.
    drop(
        custody
            .backups
            .busy
            .subscribe()
            .wait_for(|busy| !ids.iter().any(|id| busy.contains(id)))
            .await,
    );
    let why = transfer.wait_reason(name(&custody.consensus.view(), ids[0]));
    let hold = custody.holds.hold(ids.clone(), why);
    await_unused(custody, &hold).await;
    propose::read_barrier(custody).await.map_err(|it| it.to_string())?;
    let (view, node) = (custody.consensus.view(), custody.clone());
    let delete = move || {
        ids.into_iter().try_for_each(|id| {
            let (verdict, volumes) = (judge(&view, id, node.id, step)?, &node.volumes);
            volumes
                .delete(&verdict, volumes.unused(id), name(&view, id), None)
                .map_err(|it| it.to_string())
        })
    };
    custody.work.run(delete).await.map(|()| hold)
}

/// Checks that the `restored` entries replace all files of their volumes, and that `needed` bytes fit then.
fn check_exchange(
    worker: &Worker,
    restored: &BTreeMap<ObjectId, BTreeSet<String>>,
    needed: u64,
) -> Result<(), String> {
    for (id, entries) in restored.iter().filter(|(_, entries)| !entries.is_empty()) {
        let Some(dir) = worker.volumes.find(*id) else { continue };
        for entry in std::fs::read_dir(dir.path).map_err(|it| it.to_string())? {
            let name = entry.map_err(|it| it.to_string())?.file_name();
            if !entries.contains(&*name.to_string_lossy()) {
                return Err(format!(
                    "--discard-old would also delete {name:?}, which belongs to no restored slot"
                ));
            }
        }
    }
    let freed = restored.keys().map(|id| worker.volumes.size(*id, &[])).sum();
    worker
        .volumes
        .check_room_after(needed, freed)
        .map_err(|it| format!("{it}, even without the present data"))
}
