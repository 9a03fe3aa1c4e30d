//! Forwards a connection to a port of a task on this node: the server side of [`Method::Forward`].
//!
//! [`Method::Forward`]: swarm_net::rpc::Method::Forward

use std::sync::Arc;

use bytes::Bytes;
use swarm_gate::remote::request::ForwardAsk;
use swarm_net::frame;
use swarm_net::transport::{MessageReceiver, MessageSender, MessageStream};
use swarm_runtime::chunk::{Chunk, DATA_MAX, Ended};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio_util::sync::CancellationToken;

use super::runtime::of_its_runtime;
use crate::worker::Worker;

/// Connects to the task and forwards data. The first message to the caller is a ping if the task has accepted the
/// connection, and the error otherwise.
///
/// Unlike `exec`, forwarding has no timeout for a silent caller, because an abandoned connection does no harm. The
/// forwarded connection lasts as long as the mesh connection, and survives a caller that stalls for some seconds.
pub(super) async fn serve(worker: Arc<Worker>, hello: Bytes, stream: MessageStream) {
    let Ok(ask) = frame::decode::<ForwardAsk>(&hello) else { return };
    let (mut sender, receiver) = stream.split();
    let ForwardAsk { task, port } = ask;
    let connection = match of_its_runtime(&worker, task, |it| it.connect(task, port)).await {
        Ok(connection) => connection,
        Err(failure) => {
            return end(sender, Ended { code: 1, message: failure.to_line() }).await;
        }
    };
    if sender.send(Chunk::Ping.to_message()).await.is_err() {
        return;
    }
    let (reading, writing) = connection.into_split();
    let input_over = CancellationToken::new();
    let stop = worker.tasks.token();
    let unread = sender.closed();
    tokio::select! {
        () = tell(reading, sender, &input_over) => {}
        () = listen(receiver, writing, &input_over) => {}
        () = unread => {}
        () = stop.cancelled() => {}
    }
}

async fn end(mut to: MessageSender, ended: Ended) {
    // A caller that is gone does not need the result.
    drop(to.send(Chunk::Ended(ended).to_message()).await);
    to.finish();
}

/// Forwards the client's data until the client is gone. The connection stays open after the client has finished
/// sending.
async fn listen(mut from: MessageReceiver, mut to: OwnedWriteHalf, over: &CancellationToken) {
    while let Ok(Some(message)) = from.recv().await {
        match Chunk::of_message(message) {
            Ok(Chunk::Ping) => {}
            // The task no longer reads, but may still send data.
            Ok(Chunk::Input(_)) if over.is_cancelled() => {}
            Ok(Chunk::Input(data)) => {
                if to.write_all(&data).await.is_err() {
                    over.cancel();
                }
            }
            Ok(Chunk::InputEnd) => {
                to.shutdown().await.ok();
                over.cancel();
            }
            Ok(_) | Err(_) => return,
        }
    }
}

/// Forwards the task's data until both directions have ended.
async fn tell(mut from: OwnedReadHalf, mut to: MessageSender, input_over: &CancellationToken) {
    let mut part = vec![0; DATA_MAX];
    loop {
        let chunk = match from.read(&mut part).await {
            Ok(0) => Chunk::OutputEnd,
            Ok(count) => Chunk::Output(Bytes::copy_from_slice(&part[..count])),
            Err(error) => return end(to, Ended { code: 1, message: error.to_string() }).await,
        };
        if to.send(chunk.to_message()).await.is_err() {
            return;
        }
        if chunk == Chunk::OutputEnd {
            input_over.cancelled().await;
            return end(to, Ended::default()).await;
        }
    }
}

/// The request, for the fuzz driver.
#[cfg(any(test, feature = "testing"))]
pub(crate) mod fuzz {
    use swarm_model::fuzz::Target;
    use swarm_model::id::TaskId;
    use swarm_net::fuzz::message;

    use super::*;

    /// The fuzz target for the request that names a task and a port.
    pub(crate) const ASK: Target = Target::new("node.forward-ask", message::<ForwardAsk>, || {
        vec![frame::encode(&ForwardAsk { task: TaskId::from_raw(3), port: 8080 }).to_vec()]
    });
}
