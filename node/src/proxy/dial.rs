//! Forwards a client's connection to the first task that accepts it. The task may run on any node.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_model::id::NodeId;
use swarm_net::frame;
use swarm_net::rpc::Method;
use swarm_net::transport::MessageStream;
use tokio::time::timeout;

use super::relay::Connection;
use super::route::Target;
use super::serve;
use super::wire::{Ask, Message};
use crate::core::Core;
use crate::proxy::part::Proxying;

/// Maximum number of tasks that are tried for one connection.
const TRIES_MAX: usize = 8;
/// Time limit for opening a stream to the task's node.
const OPEN_DEADLINE: Duration = Duration::from_secs(3);
/// Time limit for the response from the task's node. This limit is longer than that node's own timeouts.
const ANSWER_DEADLINE: Duration = Duration::from_secs(6);

/// Why a task did not get the connection.
enum Miss {
    /// The task's node refused the connection.
    Refused(String),
    /// The task's node did not respond, so the other tasks on that node are not tried.
    Unreachable(String),
}

/// Tries `targets` in turn, then relays until the connection ends. If no task accepts, the client gets a reset.
pub(super) async fn forward(
    proxying: &Proxying,
    client: Connection,
    targets: Vec<Target>,
    is_outside: bool,
) {
    let (mut unreachable, mut tries) = (BTreeSet::new(), 0..TRIES_MAX);
    for Target { task, node, port, only_if_ready } in targets {
        if unreachable.contains(&node) || tries.next().is_none() {
            continue;
        }
        let ask = Ask { task, port, only_if_ready, is_outside };
        let miss = match node == proxying.id {
            true => match serve::connect(proxying, node, ask).await {
                Ok(server) => return client.relay_to(server).await,
                Err(why) => Miss::Refused(why),
            },
            false => match open(proxying, node, ask).await {
                Ok(stream) => return client.relay(stream).await,
                Err(miss) => miss,
            },
        };
        unreachable.extend(matches!(miss, Miss::Unreachable(_)).then_some(node));
        let (Miss::Refused(error) | Miss::Unreachable(error)) = miss;
        tracing::debug!(task_id = %task, peer = %node, port, error, "cannot connect to a task");
    }
}

async fn open(core: &Core, node: NodeId, ask: Ask) -> Result<MessageStream, Miss> {
    let opened = core.transport.open(node, Method::Proxy, frame::encode(&ask), OPEN_DEADLINE).await;
    let mut stream = opened.map_err(|error| Miss::Unreachable(error.to_string()))?;
    let answer = timeout(ANSWER_DEADLINE, stream.recv()).await;
    match answer.ok().and_then(Result::ok).flatten().as_ref().and_then(Message::decode) {
        Some(Message::Connected) => Ok(stream),
        Some(Message::Refused(why)) => Err(Miss::Refused(why)),
        Some(Message::Data(_) | Message::End) | None => {
            Err(Miss::Unreachable("the node sent no valid answer".to_owned()))
        }
    }
}
