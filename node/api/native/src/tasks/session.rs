//! A session with a task: forwards chunks between the client and the task's node until
//! either side disconnects.
//!
//! A chunk is one message of the session, such as input or output of a program. This module only acts on the chunk
//! that ends the session.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use futures::future::BoxFuture;
use swarm_control::node_names::NodeNames;
use swarm_control::task_name;
use swarm_gate::remote::PING;
use swarm_gate::remote::request::{Reach, ReachError};
use swarm_gate::{Pass, Seat};
use swarm_model::id::{NodeId, TaskId};
use swarm_model::node::Reachability;
use swarm_model::node_name::NodeName;
use swarm_model::task::Task;
use swarm_model::task_state::ObservedState;
use swarm_model::view::View;
use swarm_net::transport::{MessageReceiver, MessageSender, MessageStream};
use swarm_runtime::chunk::{Chunk, ChunkReader, ChunkWriter, Ended};
use tokio::io::{Interest, ReadHalf, WriteHalf};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::{interval, sleep};

use super::websocket_chunks;
use crate::budget::SessionPermit;
use crate::errors::{ApiError, Refusal, refusal};
use crate::serving::consistency::Read;
use crate::serving::resolve;
use crate::state::Api;
use crate::tasks;

/// Exit code of a session whose other end was lost.
const LOST: u8 = 5;

/// One of the sessions that this node, and one caller, may have open.
#[derive(Debug)]
pub(crate) struct Slot {
    _of_node: SessionPermit,
    _of_caller: Option<Seat>,
}

impl Slot {
    pub(crate) fn reserve(api: &Api) -> Result<Self, ApiError> {
        let slot = SessionPermit::take(&api.backend)?;
        // One request of kubectl can open many sessions.
        Ok(Self { _of_node: slot, _of_caller: api.backend.seat().map_err(ApiError::too_many)? })
    }

    /// Starts a session with the task `reference`.
    pub(crate) async fn open(
        self,
        api: &Api,
        read: &Read,
        reference: &str,
        ask: impl FnOnce(TaskId) -> Reach,
    ) -> Result<Session, ApiError> {
        let task = read.found(resolve::task(&read.view, reference))?;
        let task = running(api, &read.view, task)?;
        let (stream, place) = reach(api, &read.view, task, ask(task.id)).await?;
        Ok(self.session(api, stream, place))
    }

    /// The session on `stream`. `place` names the node in messages to the client.
    pub(crate) fn session(self, api: &Api, stream: MessageStream, place: NodeName) -> Session {
        Session { api: api.clone(), slot: self, stream, place }
    }
}

/// A session that has reached its node, and has no client yet.
#[derive(Debug)]
pub struct Session {
    api: Api,
    slot: Slot,
    stream: MessageStream,
    place: NodeName,
}

/// Sends to a session. The session stays open until this and its [`SessionOutput`] are dropped.
pub type SessionInput = ChunkWriter<WriteHalf<UnixStream>>;
/// Receives from a session.
pub type SessionOutput = ChunkReader<ReadHalf<UnixStream>>;

impl Session {
    /// Makes the caller the client.
    ///
    /// # Errors
    /// When the system has no free file descriptors.
    pub fn connect(self) -> Result<(SessionInput, SessionOutput), Refusal> {
        let pair = UnixStream::pair().map_err(|error| ApiError::internal(error.to_string()));
        let (client, server) = pair.map_err(refusal)?;
        self.serve(Box::pin(std::future::ready(Some((server, Bytes::new())))), false);
        let (from, to) = tokio::io::split(client);
        Ok((ChunkWriter::new(to), ChunkReader::new(from, &[])))
    }

    /// Forwards chunks in a task. `client` gives the socket, and the bytes that were read from it already.
    pub(super) fn serve(
        self,
        client: BoxFuture<'static, Option<(UnixStream, Bytes)>>,
        is_websocket: bool,
    ) {
        let Self { api, slot, stream, place } = self;
        let (ending, backend, ended) =
            (api.ending.clone(), api.backend.clone(), api.backend.ended());
        api.tasks.spawn("session with a task", async move {
            let carried = async {
                let Some(client) = client.await else { return };
                carry(client, is_websocket, stream, &place, given_up(&backend, place.id)).await;
            };
            tokio::select! {
                _ = ending.run_until_cancelled(carried) => {}
                () = ended => {}
            }
            drop(slot);
        });
    }
}

/// Starts a session with a node.
///
/// # Errors
/// When this node lacks the permission, or the other node does not respond.
pub(crate) async fn to_node(
    api: &Api,
    place: &NodeName,
    ask: Reach,
) -> Result<MessageStream, ApiError> {
    api.backend.reach(place.id, ask).await.map_err(|error| match error {
        ReachError::Forbidden { reason } => ApiError::forbidden(reason),
        ReachError::Unreachable { reason } => {
            ApiError::unavailable(format!("node {place}: {reason}"))
        }
    })
}

/// Sends a request to a node and waits for the result. This is only for requests that have no input or output to
/// forward.
///
/// # Errors
/// When the request does not reach the node, or the node is lost before it responds.
pub(crate) async fn call(api: &Api, place: &NodeName, ask: Reach) -> Result<Ended, ApiError> {
    let (_sender, mut receiver) = to_node(api, place, ask).await?.split();
    let answer = tokio::select! {
        received = receiver.recv() => received.ok().flatten().and_then(|it| Chunk::of_message(it).ok()),
        () = given_up(&api.backend, place.id) => None,
    };
    let Some(Chunk::Ended(ended)) = answer else {
        return Err(ApiError::unknown_outcome(format!(
            "the connection to node {place} was lost before it answered"
        )));
    };
    Ok(ended)
}

/// Starts a session with a running task; returns the stream and the task's node.
pub(crate) async fn reach(
    api: &Api,
    view: &View,
    task: &Task,
    ask: Reach,
) -> Result<(MessageStream, NodeName), ApiError> {
    let node = task.node.ok_or_else(|| not_running(api, view, task))?;
    let place = NodeNames::of(view).get(node);
    match api.backend.reach(node, ask).await {
        Ok(stream) => Ok((stream, place)),
        Err(ReachError::Forbidden { reason }) => Err(ApiError::forbidden(reason)),
        Err(ReachError::Unreachable { reason }) => {
            let name = task_name(view, task);
            Err(ApiError::unavailable(format!(
                "cannot reach task {name} on node {place}: {reason}"
            )))
        }
    }
}

/// Refuses a task that is not running. A starting task is accepted, because its program may already be running
/// without being healthy. If the program is not running, the task's node reports the error.
pub(crate) fn running<'a>(api: &Api, view: &View, task: &'a Task) -> Result<&'a Task, ApiError> {
    match task.status.state {
        _ if task.status.is_restarting()
            && task.status.pid.is_none()
            && task.status.containers.is_empty() =>
        {
            Err(not_running(api, view, task))
        }
        ObservedState::Starting | ObservedState::Running => Ok(task),
        ObservedState::New
        | ObservedState::Pending
        | ObservedState::Assigned
        | ObservedState::Accepted
        | ObservedState::Preparing
        | ObservedState::Ready
        | ObservedState::Complete
        | ObservedState::Shutdown
        | ObservedState::Failed
        | ObservedState::Rejected
        | ObservedState::Orphaned => Err(not_running(api, view, task)),
    }
}

fn not_running(api: &Api, view: &View, task: &Task) -> ApiError {
    let (name, state) = (task_name(view, task), task.status.state);
    let since = api.backend.now().since(task.status.since).as_secs();
    if task.status.is_restarting() {
        let why =
            if task.status.error.is_empty() { &task.status.message } else { &task.status.error };
        return ApiError::conflict(format!("task {name} ({}) is being restarted: {why}", task.id));
    }
    if !state.is_terminal() {
        let why = format!("it is {state}: {}", task.status.message);
        return ApiError::conflict(format!("task {name} ({}) does not run yet: {why}", task.id));
    }
    let end = tasks::end(task);
    let how = if end.is_empty() { task.status.message.clone() } else { end };
    ApiError::conflict(format!(
        "task {name} ({}) ended {since}s ago, at {}: {state}, {how}; its output is in `swarm service \
         logs {name}`",
        task.id, task.status.since,
    ))
}

async fn carry(
    (client, read): (UnixStream, Bytes),
    is_websocket: bool,
    stream: MessageStream,
    place: &NodeName,
    given_up: impl Future<Output = ()>,
) {
    if !is_websocket {
        Box::pin(carry_chunks(client, &read, stream, place, given_up)).await;
    } else if let Ok((outer, inner)) = UnixStream::pair() {
        let chunks = Box::pin(carry_chunks(inner, &[], stream, place, given_up));
        futures::future::join(Box::pin(websocket_chunks::carry(client, &read, outer)), chunks)
            .await;
    }
}

async fn carry_chunks(
    client: UnixStream,
    read: &[u8],
    stream: MessageStream,
    place: &NodeName,
    given_up: impl Future<Output = ()>,
) {
    let (reading, writing) = client.into_split();
    let (sender, receiver) = stream.split();
    let reader = ChunkReader::new(reading, read);
    // Either end closes the session: the client disconnects, or the task's node has finished.
    tokio::select! {
        () = answer(receiver, ChunkWriter::new(writing), place, given_up) => {}
        () = ask(reader, sender) => {}
    }
}

/// Forwards the client's chunks until the client disconnects, and sends keep-alives in between.
async fn ask(mut from: ChunkReader<OwnedReadHalf>, mut to: MessageSender) {
    let mut alive = interval(PING);
    loop {
        let chunk = tokio::select! {
            chunk = from.next() => chunk,
            _tick = alive.tick() => Ok(Some(Chunk::Ping)),
        };
        let Ok(Some(chunk)) = chunk else { return };
        let mut sending = pin!(to.send(chunk.to_message()));
        // While the send is blocked, nothing reads the client's stream, so a disconnect would go unnoticed. Poll
        // the socket for a hang-up instead.
        let sent = loop {
            tokio::select! {
                sent = &mut sending => break sent,
                _tick = alive.tick() => if hung_up(from.get_ref()).await { return },
            }
        };
        if sent.is_err() {
            // The forwarding in the other direction reports why the send failed, or times out.
            return std::future::pending().await;
        }
    }
}

/// Waits until `node` is considered lost.
async fn given_up(backend: &Arc<Pass>, node: NodeId) {
    let me = backend.node_id();
    let mut views = backend.views();
    // While the view lists the node as down, poll gossip, because gossip may lose the node without any change of
    // the view.
    while views.wait_for(|view| is_lost(view, &BTreeSet::new(), me, node)).await.is_ok() {
        if is_lost(&backend.view(), &backend.heard(), me, node) {
            return;
        }
        sleep(PING).await;
    }
    std::future::pending().await
}

/// Whether `node` is lost: it is recorded as down, and gossip does not reach it. The record alone is not enough,
/// because it may be outdated when there is no quorum or after a partition. This node, `me`, is never lost.
fn is_lost(view: &View, heard: &BTreeSet<NodeId>, me: NodeId, node: NodeId) -> bool {
    let known = view.nodes.get(&node);
    let is_down = known.is_none_or(|node| node.status.reachability == Reachability::Down);
    is_down && node != me && !heard.contains(&node)
}

/// Whether the client has closed its end, even if some of its data was not read.
async fn hung_up(socket: &OwnedReadHalf) -> bool {
    let mut ready = pin!(socket.ready(Interest::READABLE));
    let now = poll_fn(|cx| Poll::Ready(ready.as_mut().poll(cx))).await;
    matches!(now, Poll::Ready(Ok(ready)) if ready.is_read_closed())
}

/// Forwards the other node's chunks until the session ends. Also checks whether the node is lost, because waiting
/// for the connection to time out would take much longer.
async fn answer(
    mut from: MessageReceiver,
    mut to: ChunkWriter<OwnedWriteHalf>,
    place: &NodeName,
    given_up: impl Future<Output = ()>,
) {
    let lost = |why: String| {
        let message = format!("the connection to node {place} was lost: {why}");
        Chunk::Ended(Ended { code: LOST, message })
    };
    let mut given_up = pin!(given_up);
    loop {
        let chunk = tokio::select! {
            received = from.recv() => match received {
                Ok(Some(message)) => Chunk::of_message(message).unwrap_or_else(|e| lost(e.to_string())),
                Ok(None) => lost("the stream ended early".to_owned()),
                Err(error) => lost(error.to_string()),
            },
            () = &mut given_up => lost("it is down".to_owned()),
        };
        let sent = to.send(&chunk).await;
        if sent.is_err() || matches!(chunk, Chunk::Ended(_)) {
            // Ignore errors, because the client may have disconnected.
            to.finish().await.ok();
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_lost_when_it_is_recorded_as_down_and_gossip_does_not_reach_it() {
        let (me, other) = (NodeId::from_raw(1), NodeId::from_raw(2));
        // The view is empty: a node that is not in the view counts as down.
        let view = View::default();
        let heard = |ids: &[NodeId]| ids.iter().copied().collect();
        assert!(is_lost(&view, &heard(&[me]), me, other));
        assert!(!is_lost(&view, &heard(&[me, other]), me, other), "gossip overrides the record");
        assert!(!is_lost(&view, &heard(&[]), me, me), "this node is never lost");
    }
}
