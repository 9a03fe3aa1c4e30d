//! Fills the new directory of a restore from a snapshot or a backup.

use std::path::Path;
use std::sync::Arc;

use swarm_file::{DiskReserve, RESERVE_BYTES};
use swarm_model::transfer::TransferPart;
use swarm_repository::Error;

use super::points::Access;
use crate::core::Core;

/// The origin of `part` is the path of a repository, which is empty for a snapshot, a slash, and a name.
pub(crate) async fn fill(core: &Arc<Core>, part: &TransferPart, into: &Path) -> Result<(), String> {
    let (path, name) = part.origin.rsplit_once('/').ok_or("the restore names no backup")?;
    let (id, path, name, into) = (part.volume, path.to_owned(), name.to_owned(), into.to_owned());
    let mut entries: Vec<String> = part.slots.values().cloned().collect();
    if path.is_empty() {
        let volumes = core.volumes.clone();
        let copy = move || {
            volumes.copy_snapshot(id, &name, &entries, &into).map_err(|it| it.to_string())?;
            let missing = entries.iter().find(|it| !into.join(it).is_dir());
            missing.map_or(Ok(()), |it| Err(format!("snapshot {name} has no directory ./{it}/")))
        };
        return core.work.run(copy).await;
    }
    let access = Access::new(core, id, None, false).await?;
    let _cancel = access.control.cancel_on_drop();
    let budget = core
        .consensus
        .view()
        .objects
        .get(&id)
        .map(|it| core.storage.budget(it.spec.namespace().clone()));
    let restore = move || -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let repository = access.open(&path)?;
        let backup = repository.snapshots()?.into_iter().find(|it| it.id.starts_with(&name));
        let backup = backup.ok_or_else(|| format!("backup {name} no longer exists"))?;
        if entries.is_empty() {
            entries.push(String::new());
        }
        for entry in entries {
            let (dir, reserve) =
                (into.join(&entry), DiskReserve::new(RESERVE_BYTES).within(budget.clone()));
            if !entry.is_empty() {
                std::fs::create_dir(&dir)?;
            }
            repository.restore(&backup, &entry, &dir, reserve)?;
        }
        Ok(())
    };
    let Err(error) = core.work.run(restore).await else { return Ok(()) };
    let view = core.consensus.view();
    let is_tenant = view.objects.get(&id).is_some_and(|it| view.is_tenant(it.spec.namespace()));
    // This error names the target, which tenants must not learn.
    if is_tenant && matches!(error.downcast_ref::<Error>(), Some(Error::Unavailable(_))) {
        tracing::warn!(volume_id = %id, %error, "cannot read a backup");
        return Err("the backup target cannot be used: the node's log has the reason".to_owned());
    }
    Err(error.to_string())
}
