//! Carries a task's connection to a manager: both ends of [`Method::TaskApi`].
//!
//! TLS ends on the manager, so the task's node neither sees a request nor names a caller.

use std::net::{IpAddr, Ipv4Addr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{Either, select};
use swarm_gate::identity::arrival::Arrival;
use swarm_model::address::Holder;
use swarm_model::id::NodeId;
use swarm_model::namespace::Namespace;
use swarm_model::task::Task;
use swarm_net::port::{Duplex, tune};
use swarm_net::rpc::Method;
use swarm_net::transport::MessageStream;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::signing::managers;
use crate::core::Core;
use crate::identity::part::TaskAccess;

/// Time limit for a manager to accept a connection, and for one direction after the other has ended.
const PATIENCE: Duration = Duration::from_secs(2);
const PART: usize = 16 << 10;
const LOCAL_MESSAGES: usize = 4;

/// Passes a connection of a task on, unless its namespace has too many.
pub(super) fn accept(access: &Arc<TaskAccess>, client: TcpStream, from: IpAddr) {
    let IpAddr::V4(from) = from else { return };
    let Some(share) = access.entrances.share(namespace_at(access, from)) else { return };
    let own = access.clone();
    access.tasks.spawn("connection of a task", async move {
        own.tasks.token().run_until_cancelled(Box::pin(forward(&own, client, from))).await;
        drop(share);
    });
}

fn namespace_at(core: &Core, address: Ipv4Addr) -> Option<Namespace> {
    let view = core.consensus.view();
    let has_it = |task: &&Arc<Task>| {
        let mut networks = task.template.runtime.program().networks.iter();
        networks
            .any(|it| view.addresses.get(&(it.network, Holder::Task(task.id))) == Some(&address))
    };
    let task = view.tasks_on(core.id).find(has_it)?;
    Some(view.services.get(&task.service)?.spec.namespace.clone())
}

async fn forward(access: &Arc<TaskAccess>, client: TcpStream, from: Ipv4Addr) {
    tune(&client);
    for manager in managers(access) {
        if let Ok(Some(stream)) =
            timeout(access.stretch(PATIENCE), open(access, manager, from)).await
        {
            return splice(Box::new(client), stream).await;
        }
    }
}

async fn open(access: &Arc<TaskAccess>, manager: NodeId, from: Ipv4Addr) -> Option<MessageStream> {
    let hello = Bytes::copy_from_slice(&from.octets());
    let mut stream = if manager == access.id {
        let (ours, theirs) = MessageStream::pair(LOCAL_MESSAGES);
        access.tasks.spawn("connection of a task", serve(access.clone(), access.id, hello, theirs));
        ours
    } else {
        access
            .transport
            .open(manager, Method::TaskApi, hello, access.stretch(PATIENCE))
            .await
            .ok()?
    };
    // The first message only shows that the manager is alive.
    stream.recv().await.ok()??;
    Some(stream)
}

pub(crate) async fn serve(
    access: Arc<TaskAccess>,
    node: NodeId,
    hello: Bytes,
    mut stream: MessageStream,
) {
    let Ok(from) = <[u8; 4]>::try_from(&*hello) else { return };
    let (ours, theirs) = tokio::io::duplex(PART);
    let work = async {
        if access.keys.keys().is_some()
            && access.entrances.announce(Arrival::Tunnel(theirs, node, from.into())).await
            && stream.send(Bytes::from_static(&[0])).await.is_ok()
        {
            splice(Box::new(ours), stream).await;
        }
    };
    access.tasks.token().run_until_cancelled(Box::pin(work)).await;
}

async fn splice(socket: Box<dyn Duplex>, stream: MessageStream) {
    let ((mut reading, mut writing), (mut sender, mut receiver)) =
        (tokio::io::split(socket), stream.split());
    let send = async {
        let mut part = vec![0; PART];
        while let Ok(count @ 1..) = reading.read(&mut part).await
            && sender.send(Bytes::copy_from_slice(&part[..count])).await.is_ok()
        {}
        sender.finish();
    };
    let deliver = async {
        while let Ok(Some(part)) = receiver.recv().await
            && writing.write_all(&part).await.is_ok()
        {}
        writing.shutdown().await.ok();
    };
    match select(pin!(send), pin!(deliver)).await {
        Either::Left(((), rest)) => timeout(PATIENCE, rest).await.ok(),
        Either::Right(((), rest)) => timeout(PATIENCE, rest).await.ok(),
    };
}
