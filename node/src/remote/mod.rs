//! Access to tasks on any node: the client side. The server side of each kind of request is in a separate file.
//!
//! A request is a stream of [chunks](swarm_runtime::chunk), whether the task is here or on another node. The API
//! chooses the node and the task.

pub(crate) mod audit;
pub(crate) mod checkup;
pub mod cpu_use;
pub(crate) mod enter;
pub mod exec;
pub mod files;
pub mod forward;
pub mod local_logs;
mod log_search;
pub(crate) mod logs;
pub(crate) mod part;
mod pod_logs;
mod runtime;
pub mod top;
pub mod upgrade;
pub mod upgrader;
pub(crate) mod volumes;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_gate::remote::request::{Reach, ReachError};
use swarm_model::id::NodeId;
use swarm_net::rpc::{Method, RefusalCode};
use swarm_net::transport::{CallError, MessageStream};

use crate::core::Core;
use crate::data::volume_backup::server as backups;
use crate::remote::part::Sessions;

/// Time limit for the other node to start answering.
const OPEN_DEADLINE: Duration = Duration::from_secs(5);
/// Maximum number of queued messages when client and server are in the same process.
const LOCAL_MESSAGES: usize = 4;
/// A caller counts as gone once its connection has been silent for this time plus [`ROUND_TRIPS`] round trips. On
/// a local network, a program whose caller is gone is therefore stopped within two seconds.
const SILENCE: Duration = Duration::from_millis(1600);
/// Number of round trips that are added to [`SILENCE`], because messages may be lost and sent again.
const ROUND_TRIPS: u32 = 8;
/// The silence limit for a caller in this process. It can be long, because such a caller cannot disappear without
/// closing its stream.
const LOCAL_SILENCE: Duration = Duration::from_secs(3600);

/// Opens a request to `node`, which may be this node. The returned stream carries chunks.
pub(crate) async fn open(
    sessions: &Arc<Sessions>,
    node: NodeId,
    mut ask: Reach,
) -> Result<MessageStream, ReachError> {
    if let Reach::Backup(ask) = &mut ask {
        Box::pin(backups::lend_keys(sessions, node, ask)).await;
    }
    let (method, hello) = ask.to_hello();
    if node == sessions.id {
        let (ours, theirs) = MessageStream::pair(LOCAL_MESSAGES);
        let serving = serve(sessions.clone(), None, method, hello, theirs);
        sessions.tasks.spawn("own reach", serving);
        return Ok(ours);
    }
    sessions.transport.open(node, method, hello, OPEN_DEADLINE).await.map_err(reason)
}

pub(crate) fn reason(error: CallError) -> ReachError {
    match error {
        CallError::Refused(refusal) if refusal.code == RefusalCode::NotAllowed => {
            let reason = "this node is a worker, and only managers have access to tasks of other nodes: \
                          run the command on a manager, or on the node of the task";
            ReachError::Forbidden { reason: reason.to_owned() }
        }
        CallError::Refused(refusal) if refusal.code == RefusalCode::UnknownMethod => {
            let reason = "it runs an older version of swarm, which cannot do this: upgrade it";
            ReachError::Unreachable { reason: reason.to_owned() }
        }
        CallError::Unreachable { reason, .. } => {
            ReachError::Unreachable { reason: format!("it cannot be reached: {reason}") }
        }
        CallError::UnknownAddress { .. } => {
            ReachError::Unreachable { reason: "its address is not known".to_owned() }
        }
        error => ReachError::Unreachable { reason: error.to_string() },
    }
}

/// Serves a request from the node `from`; `None` means this node itself.
pub(crate) async fn serve(
    sessions: Arc<Sessions>,
    from: Option<NodeId>,
    method: Method,
    hello: Bytes,
    stream: MessageStream,
) {
    let silence = patience(&sessions, from);
    match method {
        Method::Exec => exec::serve(Arc::clone(&sessions), silence, hello, stream).await,
        Method::Enter => enter::serve(Arc::clone(&sessions), silence, hello, stream).await,
        Method::Files => files::serve(Arc::clone(&sessions), silence, hello, stream).await,
        Method::Forward => forward::serve(Arc::clone(&sessions), hello, stream).await,
        Method::Volume => volumes::serve(Arc::clone(&sessions), silence, hello, stream).await,
        Method::Backup => Box::pin(backups::serve(Arc::clone(&sessions), hello, stream)).await,
        Method::Upgrade => upgrade::serve(sessions, silence, hello, stream).await,
        other => tracing::warn!(method = ?other, "this method does not access a task"),
    }
}

/// How long the caller may be silent before it counts as gone.
fn patience(core: &Core, from: Option<NodeId>) -> Duration {
    let Some(node) = from else { return LOCAL_SILENCE };
    SILENCE + ROUND_TRIPS * core.transport.round_trip(node).unwrap_or_default()
}
