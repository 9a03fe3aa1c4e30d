//! Connects to the tasks of this node: the server side of [`Method::Proxy`].
//!
//! [`Method::Proxy`]: swarm_net::rpc::Method::Proxy

use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_model::id::NodeId;
use swarm_net::frame;
use swarm_net::transport::MessageStream;
use tokio::time::timeout;

use super::permission;
use super::relay::Connection;
use super::wire::{Ask, Message};
use crate::proxy::part::Proxying;

/// How long a denied request waits for this node's replica to catch up. The request may have been denied only
/// because the replica does not contain the caller's task yet.
const CATCH_UP: Duration = Duration::from_secs(1);
/// Time limit for connecting to a task.
const PATIENCE: Duration = Duration::from_secs(4);

/// Serves one connection of node `caller`.
pub(crate) async fn serve(
    proxying: Arc<Proxying>,
    caller: NodeId,
    hello: Bytes,
    mut stream: MessageStream,
) {
    let Ok(ask) = frame::decode::<Ask>(&hello) else { return };
    let permit = proxying.proxy.served.of(ask.is_outside).try_acquire();
    let work = async {
        let connected = match &permit {
            Ok(_permit) => connect(&proxying, caller, ask).await,
            Err(_full) => Err("the node has too many connections from other nodes".to_owned()),
        };
        match connected {
            Ok(connection) => {
                if stream.send(Message::Connected.encode()).await.is_ok() {
                    connection.relay(stream).await;
                }
            }
            // A caller that is gone does not need the reason.
            Err(why) => drop(stream.send(Message::Refused(why).encode()).await),
        }
    };
    proxying.tasks.token().run_until_cancelled(work).await;
}

/// Connects to a task of this node on behalf of node `caller`, which may be this node itself.
///
/// # Errors
/// The reason why there is no connection.
pub(super) async fn connect(
    proxying: &Proxying,
    caller: NodeId,
    ask: Ask,
) -> Result<Connection, String> {
    let mut views = proxying.consensus.views();
    let permitted =
        views.wait_for(|view| permission::check(view, proxying.id, caller, ask).is_ok());
    drop(timeout(CATCH_UP, permitted).await);
    let view = proxying.consensus.view();
    let address =
        permission::check(&view, proxying.id, caller, ask).map_err(|why| why.to_string())?;
    let newest = proxying.board.get().and_then(|board| board.status(ask.task));
    if !permission::is_welcome(&view, ask, newest.as_ref()) {
        return Err("the task is not ready".to_owned());
    }
    let task = view.tasks.get(&ask.task);
    let runtime = task.and_then(|task| proxying.runtimes.find(task.template.runtime.runtime()));
    let runtime = runtime.ok_or("this node cannot run the task")?;
    let connect = async {
        let _permit = proxying.proxy.opening.acquire().await;
        match runtime.has_interfaces() {
            true => runtime.connect_at(ask.task, SocketAddrV4::new(address, ask.port)).await,
            // The runtime only connects to sockets that the task itself has open.
            false => runtime.connect(ask.task, ask.port).await,
        }
    };
    let connected =
        timeout(PATIENCE, connect).await.map_err(|_late| "the task did not accept in time")?;
    connected.map(Connection::new).map_err(|failure| failure.to_line())
}
