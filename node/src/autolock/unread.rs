//! Keeps the nodes from converting to an unlock key that a manager has drawn, until a user has read that key.
//!
//! Docker's client first requests the change, and then asks for the key. The power can fail in between.

use std::sync::Arc;
use std::time::Duration;

use swarm_model::actor::Actor;
use swarm_model::command::Op;
use swarm_model::config::Data;
use swarm_model::id::{RequestId, SealingKeyId};
use swarm_model::record::{RecordChange, RecordEdit, UNREAD_KEYS};
use swarm_model::view::View;

use crate::backend::ProposeError;
use crate::core::Core;
use crate::propose;

/// Why a node is pending.
pub(super) const REASON: &str = "nobody has read the new unlock key: run `swarm unlock-key`";
/// The time for the response with the key to reach its client, which sends no acknowledgement.
const DELIVERY: Duration = Duration::from_millis(200);
const RETRY: Duration = Duration::from_secs(2);

fn record_key(id: SealingKeyId) -> String {
    format!("{UNREAD_KEYS}{id}")
}

/// Whether the current unlock key waits for its first reader.
pub(crate) fn is_held(view: &View) -> bool {
    let current = view.autolock.as_ref().and_then(|it| it.key());
    current.is_some_and(|id| view.records.contains_key(record_key(id).as_str()))
}

/// Marks the key `id` as unread. Must precede the change that introduces the key.
pub(super) async fn hold(core: &Core, id: SealingKeyId) -> Result<(), ProposeError> {
    let change = RecordChange::Put { value: Data::default(), sealed: None };
    submit(core, RecordEdit { key: record_key(id), expected: None, change }).await
}

/// Removes the mark of the key `id` in the background, so that the response with the key goes first.
pub(crate) fn release(core: &Arc<Core>, id: SealingKeyId) {
    let (view, key) = (core.consensus.view(), record_key(id));
    let Some(version) = view.records.get(key.as_str()).map(|it| it.version) else { return };
    let edit = RecordEdit { key, expected: Some(version), change: RecordChange::Remove };
    let shared = Arc::clone(core);
    let work = async move {
        tokio::time::sleep(DELIVERY).await;
        while let Err(error) = submit(&shared, edit.clone()).await
            && shared.consensus.view().records.contains_key(edit.key.as_str())
        {
            tracing::warn!(%error, "cannot record yet that the unlock key was read");
            tokio::time::sleep(RETRY).await;
        }
    };
    let stop = core.tasks.token();
    core.tasks.spawn("releasing an unlock key", async move {
        stop.run_until_cancelled(work).await.unwrap_or(())
    });
}

async fn submit(core: &Core, edit: RecordEdit) -> Result<(), ProposeError> {
    let actor = Actor { node: core.id, uid: None, user: None };
    let (request, op) = (RequestId::from_raw(core.draw()), Op::EditRecords(vec![edit]));
    Box::pin(propose::propose(core, actor, request, op)).await.map(drop)
}
