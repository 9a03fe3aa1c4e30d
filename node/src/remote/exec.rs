//! Runs an additional program in a task of this node: the server side of [`Method::Exec`].
//!
//! [`Method::Exec`]: swarm_net::rpc::Method::Exec

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_gate::remote::request::ExecAsk;
use swarm_model::id::TaskId;
use swarm_net::frame;
use swarm_net::transport::{MessageReceiver, MessageSender, MessageStream};
use swarm_runtime::chunk::{Chunk, Ended};
use swarm_runtime::{ExecInput, ExecOutput, ExecRequest, ExecSession, Failure};

use super::runtime::of_its_runtime;
use crate::core::Core;
use crate::worker::Worker;

/// Serves a request from another node. The caller counts as gone if it sends nothing for the duration `silence`.
pub(super) async fn serve(
    worker: Arc<Worker>,
    silence: Duration,
    hello: Bytes,
    stream: MessageStream,
) {
    let Ok(ExecAsk { task, request }) = frame::decode(&hello) else { return };
    carry(worker, silence, task, request, stream).await;
}

/// Runs the program in the task until the program exits or the request ends.
pub(super) async fn carry(
    worker: Arc<Worker>,
    silence: Duration,
    task: TaskId,
    request: ExecRequest,
    stream: MessageStream,
) {
    let session = match super::runtime::container_of(&worker, task, None) {
        Ok(run) => {
            of_its_runtime(&worker, task, |it| it.exec(run.unwrap_or(task), request.clone())).await
        }
        Err(failure) => Err(failure),
    };
    answer(&worker, silence, session, stream).await;
}

/// Connects the caller's `stream` to `session`, which carries the input and output of the started program. If the
/// start failed, sends the reason to the caller instead.
pub(super) async fn answer(
    core: &Core,
    silence: Duration,
    session: Result<ExecSession, Failure>,
    stream: MessageStream,
) {
    let session = match session {
        Ok(session) => session,
        Err(failure) => {
            let ended = Ended { code: failure.exec_code(), message: failure.to_line() };
            return refuse(stream.split().0, ended).await;
        }
    };
    relay(core, silence, session, stream.split()).await;
}

/// Ends a request that could not be started, and sends `ended` to the caller as the result.
pub(crate) async fn refuse(mut sender: MessageSender, ended: Ended) {
    drop(sender.send(Chunk::Ended(ended).to_message()).await);
    sender.finish();
}

/// Relays input and output between the caller's stream and `session` until either of them ends.
pub(crate) async fn relay(
    core: &Core,
    silence: Duration,
    session: ExecSession,
    (sender, receiver): (MessageSender, MessageReceiver),
) {
    let ExecSession { input, output } = session;
    let stop = core.tasks.token();
    let unread = sender.closed();
    // If either end closes, the session ends. Dropping the session's input kills every process that the session
    // started.
    tokio::select! {
        () = tell(output, sender) => {}
        () = listen(receiver, input, silence) => {}
        () = unread => {}
        () = stop.cancelled() => {}
    }
}

/// Forwards the caller's input until the caller is gone.
async fn listen(mut from: MessageReceiver, mut to: ExecInput, silence: Duration) {
    while let Some(message) = from.recv_unless_silent(silence).await {
        match Chunk::of_message(message) {
            Ok(Chunk::Ping) => {}
            Ok(chunk @ (Chunk::Input(_) | Chunk::InputEnd | Chunk::Resize(_))) => {
                if to.send(&chunk).await.is_err() {
                    // The program has exited, but its last output may still be arriving.
                    return std::future::pending().await;
                }
            }
            Ok(_) | Err(_) => return,
        }
    }
}

/// Forwards the program's output until the output ends.
async fn tell(mut from: ExecOutput, mut to: MessageSender) {
    let lost = || {
        Chunk::Ended(Ended {
            code: 1,
            message: "the process that controls the program was killed".to_owned(),
        })
    };
    loop {
        let chunk = from.next().await.ok().flatten().unwrap_or_else(lost);
        let sent = to.send(chunk.to_message()).await;
        if sent.is_err() || matches!(chunk, Chunk::Ended(_)) {
            to.finish();
            return;
        }
    }
}

/// The request, for the fuzz driver.
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz {
    use swarm_model::fuzz::Target;
    use swarm_net::fuzz::message;

    use super::*;
    use swarm_runtime::chunk::Size;

    /// A request to run a program.
    pub(crate) const ASK: Target = Target::new("node.exec-ask", message::<ExecAsk>, || {
        let request = ExecRequest {
            env: vec![("A".to_owned(), "1".to_owned())],
            user: Some("web".to_owned()),
            terminal: Some(Size { rows: 2, columns: 3 }),
            input: true,
            ..ExecRequest::run(["/bin/sh", "-c", "true"])
        };
        vec![frame::encode(&ExecAsk { task: TaskId::from_raw(3), request }).to_vec()]
    });
}
