//! Keeps the nodes from converting to an unlock key that a manager has drawn, until a user has read that key.
//!
//! Docker's client first requests the change, and then asks for the key. The power can fail in between.

use std::sync::Arc;
use std::time::Duration;

use swarm_gate::autolock::unread::record_key;
use swarm_gate::backend::ProposeError;
use swarm_model::actor::Actor;
use swarm_model::command::Op;
use swarm_model::config::Data;
use swarm_model::id::{RequestId, SealingKeyId};
use swarm_model::record::{RecordChange, RecordEdit};

use crate::core::Core;
use crate::propose;

/// The time for the response with the key to reach its client, which sends no acknowledgement.
const DELIVERY: Duration = Duration::from_millis(200);
const RETRY: Duration = Duration::from_secs(2);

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
