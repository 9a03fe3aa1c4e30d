//! Runs a program in a sidecar or init container of a task on this node, or attaches to the task's program: the
//! server side of [`Method::Enter`].
//!
//! [`Method::Enter`]: swarm_net::rpc::Method::Enter

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_gate::remote::request::EnterAsk;
use swarm_net::frame;
use swarm_net::transport::MessageStream;
use swarm_runtime::{Entrance, TaskRuntime};

use super::exec;
use super::runtime::of_its_runtime;
use crate::worker::Worker;

/// Serves a request from another node. The caller counts as gone if it sends nothing for `silence`.
pub(super) async fn serve(
    worker: Arc<Worker>,
    silence: Duration,
    hello: Bytes,
    stream: MessageStream,
) {
    let Ok(EnterAsk { task, entrance }) = frame::decode(&hello) else { return };
    let name = match &entrance {
        Entrance::Console => None,
        Entrance::Companion { name, .. } | Entrance::ConsoleOf { name } => Some(name.as_str()),
    };
    let enter = |runtime: &dyn TaskRuntime, run| match (run, entrance.clone()) {
        (None, entrance) => runtime.enter(task, entrance),
        (Some(run), Entrance::Companion { request, .. }) => runtime.exec(run, request),
        (Some(run), Entrance::Console | Entrance::ConsoleOf { .. }) => {
            runtime.enter(run, Entrance::Console)
        }
    };
    let session = match super::runtime::container_of(&worker, task, name) {
        Ok(run) => of_its_runtime(&worker, task, |it| enter(it, run)).await,
        Err(failure) => Err(failure),
    };
    exec::answer(&worker, silence, session, stream).await;
}

/// The fuzz target for the request.
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz {
    use swarm_model::fuzz::Target;
    use swarm_model::id::TaskId;
    use swarm_net::fuzz::message;
    use swarm_runtime::ExecRequest;

    use super::*;

    /// A request for each kind of session.
    pub(crate) const ASK: Target = Target::new("node.enter-ask", message::<EnterAsk>, || {
        let (name, request) = ("proxy".to_owned(), ExecRequest::run(["/bin/sh"]));
        let ask = |entrance| frame::encode(&EnterAsk { task: TaskId::from_raw(3), entrance });
        [Entrance::Console, Entrance::Companion { name, request }].map(|it| ask(it).to_vec()).into()
    });
}
