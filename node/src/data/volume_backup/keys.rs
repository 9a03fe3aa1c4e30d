//! Both ends of [`Method::BackupKeys`].
//!
//! Only managers can decrypt the keys of a plan. A node with data keeps a copy that is encrypted with its own key,
//! so its backups go on without managers.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_data::holders::{is_entrusted, namespace};
use swarm_data::origin::{Origin, source};
use swarm_model::backup::{BackupKeys, BackupPlan, CLUSTER};
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::meta::Version;
use swarm_model::transfer::TransferPart;
use swarm_model::view::View;
use swarm_net::ca::SealKey;
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use tokio::time::timeout;

use crate::core::Core;
use crate::membership::key_distribution::other_managers;
use crate::membership::sealing;

const DEADLINE: Duration = Duration::from_secs(6);

/// The directory with this node's small files for a plan.
pub(super) fn dir(core: &Core, id: ObjectId) -> PathBuf {
    core.data_dir.join("backup-state").join(id.to_string())
}

/// The directory with the files for a backup of the cluster.
pub(crate) fn stage(core: &Core) -> PathBuf {
    dir(core, CLUSTER).join("stage")
}

/// Stores a small file of a plan. Without it, the next start of the daemon asks the cluster.
pub(super) async fn store(core: &Core, id: ObjectId, name: &'static str, bytes: Vec<u8>) {
    let dir = dir(core, id);
    let write = move || {
        std::fs::create_dir_all(&dir)
            .and_then(|()| swarm_file::write_bytes(&dir.join(name), &bytes))
    };
    core.work.run(write).await.ok();
}

pub(super) async fn load(core: &Core, id: ObjectId, name: &str) -> Option<swarm_file::Bytes> {
    let path = dir(core, id).join(name);
    core.work.run(move || swarm_file::read_bytes(&path)).await.ok()
}

pub(super) fn parse(text: &[u8]) -> Result<BackupKeys, String> {
    serde_json::from_slice(text).map_err(|_secret| "the stored password is damaged".to_owned())
}

pub(crate) async fn of(core: &Core, id: ObjectId, plan: &BackupPlan) -> Result<BackupKeys, String> {
    if core.keys.keys().is_some() {
        return parse(Box::pin(sealing::open(core, id, &plan.sealed)).await?.as_slice());
    }
    let key = SealKey::of_node(core.identity.borrow().key(), "backups");
    let context = format!("{id} {}", plan.version);
    if let Some(text) = load(core, id, "keys").await.and_then(|it| key.open(&context, &it).ok()) {
        return parse(&text);
    }
    let mut last = "no manager is known".to_owned();
    for manager in other_managers(core) {
        let body = frame::encode(&(id, plan.version));
        match core.transport.call(manager, Method::BackupKeys, body, core.stretch(DEADLINE)).await {
            Ok(text) => {
                store(core, id, "keys", key.seal(&context, &text).unwrap_or_default()).await;
                return parse(&text);
            }
            Err(error) => last = error.to_string(),
        }
    }
    Err(format!("cannot get the password of the backups from a manager: {last}"))
}

/// The plan `id`, if `caller` may get its keys.
fn plan_for(view: &View, id: ObjectId, caller: NodeId) -> Option<Arc<BackupPlan>> {
    let reads_backup = |part: &TransferPart| {
        source(part) == id
            && Origin::parse(&part.origin).is_some_and(|it| !it.repository.is_empty())
    };
    let mut transfers = view
        .transfers
        .values()
        .filter(|it| it.to == caller && !it.is_pause() && !it.is_move() && it.result().is_none());
    let is_needed =
        is_entrusted(view, id, caller) || transfers.any(|it| it.parts.iter().any(reads_backup));
    // A worker can report data under any id, also under that of the cluster or of a default.
    namespace(view, id)?;
    view.backups.get(&id).filter(|_| is_needed).cloned()
}

/// Answers a node that has the data of the volume, or restores them.
pub(crate) async fn serve(core: Arc<Core>, caller: NodeId, body: Bytes) -> Result<Bytes, Refusal> {
    let (id, version): (ObjectId, Version) =
        frame::decode(&body).map_err(|it| Refusal::new(RefusalCode::Malformed, it.to_string()))?;
    let find = |view: &View| plan_for(view, id, caller).filter(|it| it.version == version);
    // The caller's replica may be ahead.
    drop(timeout(DEADLINE / 2, core.consensus.views().wait_for(|it| find(it).is_some())).await);
    let refusal = || {
        Refusal::new(
            RefusalCode::NotFound,
            "no task has used the volume on this node, or the settings have changed",
        )
    };
    let plan = find(&core.consensus.view()).ok_or_else(refusal)?;
    let text = sealing::open(&core, id, &plan.sealed).await;
    Ok(text.map_err(|why| Refusal::new(RefusalCode::Unavailable, why))?.as_slice().to_vec().into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_data::sample::{VOLUME, node, view};

    #[test]
    fn a_worker_gets_only_the_keys_of_its_own_volumes() {
        let mut view = view(&[(1, 1)]);
        let plan = plan_for(&view, VOLUME, node(1)).unwrap();
        assert!(plan_for(&view, VOLUME, node(2)).is_none());

        let data = view.volume_data.get(&VOLUME).unwrap().clone();
        view.volume_data.insert(CLUSTER, data);
        view.backups.insert(CLUSTER, plan);
        assert!(plan_for(&view, CLUSTER, node(1)).is_none());
    }
}
