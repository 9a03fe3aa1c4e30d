//! Searches the audit log of any node: both ends of [`Method::Audit`].
//!
//! The messages are JSON like the files, so nodes of different versions may know different fields.

use std::time::Duration;

use bytes::Bytes;
use swarm_gate::audit::{ACTIONS, AuditEntry, AuditQuery, BATCH, ENTRIES_MAX, OVERFLOW, REFUSALS};
use swarm_model::id::NodeId;
use swarm_model::ordering::OrderBy as _;
use swarm_net::rpc::{Method, Refusal, RefusalCode};

use crate::core::Core;

/// Deadline of a call to another node.
const DEADLINE: Duration = Duration::from_secs(10);

/// The newest entries of `node` that match, the oldest first.
pub(crate) async fn ask(
    core: &Core,
    node: NodeId,
    query: AuditQuery,
) -> Result<Vec<AuditEntry>, String> {
    if node == core.id {
        return look(core, query).await.map_err(|error| error.to_string());
    }
    let body = serde_json::to_vec(&query).map_err(|error| error.to_string())?;
    let answer = core.transport.call(node, Method::Audit, body.into(), DEADLINE).await;
    let answer = answer.map_err(|error| super::reason(error).to_string())?;
    serde_json::from_slice(&answer).map_err(|error| error.to_string())
}

/// Answers [`Method::Audit`], which only managers may call.
pub(crate) async fn serve(core: &Core, body: &[u8]) -> Result<Bytes, Refusal> {
    let query = serde_json::from_slice(body)
        .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))?;
    let text = look(core, query).await.and_then(|found| Ok(serde_json::to_vec(&found)?));
    text.map(Bytes::from).map_err(|error| Refusal::new(RefusalCode::Unavailable, error.to_string()))
}

async fn look(core: &Core, query: AuditQuery) -> std::io::Result<Vec<AuditEntry>> {
    // The latest requests are still on their way to the files.
    tokio::time::sleep(3 * BATCH).await;
    let dir = core.data_dir.clone();
    let search = move || {
        let mut found = REFUSALS.search(&dir, &query)?;
        if !query.denied {
            found.splice(..0, OVERFLOW.search(&dir, &query)?);
            found.splice(..0, ACTIONS.search(&dir, &query)?);
        }
        found.order_by_key(|it| it.time);
        Ok(found.split_off(found.len().saturating_sub(ENTRIES_MAX)))
    };
    core.work.run(search).await
}
