//! Copies files out of and into a task of this node: the server side of [`Method::Files`].
//!
//! [`Method::Files`]: swarm_net::rpc::Method::Files

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_gate::remote::request::FilesAsk;
use swarm_net::frame;
use swarm_net::transport::MessageStream;
use swarm_runtime::ExecRequest;

use super::exec;
use crate::worker::Worker;

/// Serves a request from another node. `silence` is how long the caller may send nothing before it counts as gone.
pub(super) async fn serve(
    worker: Arc<Worker>,
    silence: Duration,
    hello: Bytes,
    stream: MessageStream,
) {
    let Ok(FilesAsk { task, transfer }) = frame::decode(&hello) else { return };
    exec::carry(worker, silence, task, ExecRequest::copy(transfer), stream).await;
}

/// The fuzz target for the decoder of the request.
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz {
    use swarm_model::fuzz::Target;
    use swarm_model::id::TaskId;
    use swarm_net::fuzz::message;
    use swarm_runtime::archive::Transfer;

    use super::*;
    use swarm_runtime::archive::Naming;

    /// A request for each direction.
    pub(crate) const ASK: Target = Target::new("node.files-ask", message::<FilesAsk>, || {
        let path = || "a/b".to_owned();
        let all = [
            Transfer::Pack { path: path() },
            Transfer::Unpack { path: path(), naming: Naming::Copied },
        ];
        let ask = |transfer| FilesAsk { task: TaskId::from_raw(3), transfer };
        all.into_iter().map(|transfer| frame::encode(&ask(transfer)).to_vec()).collect()
    });
}
