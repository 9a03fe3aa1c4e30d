//! Connects a hub or site with the peers and tasks of this node.

use std::io;
use std::net::SocketAddrV4;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use swarm_gate::federation::mesh::Mesh;
use swarm_gate::federation::topics::Topics;
use swarm_model::id::NodeId;
use swarm_model::task::Task;
use swarm_net::tunnel::{Internet, TcpPort};
use swarm_net::views::Views;
use tokio::io::DuplexStream;
use tokio::net::TcpStream;

use super::streams;
use crate::federation::part::Streams;
use crate::network::{addresses, takes_connections};

#[derive(Debug)]
pub(crate) struct OwnMesh(pub(crate) Arc<Streams>);

impl Mesh for OwnMesh {
    fn tunnels(&self) -> Option<(Arc<dyn Internet>, Arc<TcpPort>)> {
        self.0.transport.tunnels()
    }

    fn cluster_views(&self) -> Views {
        self.0.consensus.cluster_views()
    }

    #[expect(clippy::async_yields_async, reason = "the caller awaits the end later")]
    fn leadership(&self) -> BoxFuture<'_, BoxFuture<'static, ()>> {
        let mut leadership = self.0.leadership.subscribe();
        Box::pin(async move {
            // The wait cannot fail, because `self` keeps the channel open.
            drop(leadership.wait_for(Option::is_some).await);
            async move { leadership.changed().await.unwrap_or_default() }.boxed()
        })
    }

    fn topics(&self) -> &Topics {
        &self.0.topics
    }

    fn connect(
        &self,
        node: NodeId,
        topic: &'static str,
    ) -> BoxFuture<'_, io::Result<DuplexStream>> {
        streams::connect(&self.0, node, topic).boxed()
    }

    fn takes_connections(&self, task: &Task) -> bool {
        let streams = &self.0;
        let view = streams.with_own_statuses(&streams.consensus.view());
        addresses(&view, task).next().is_some()
            && view
                .tasks
                .get(&task.id)
                .is_some_and(|it| takes_connections(it, streams.id, &streams.heard()))
    }

    fn connect_to_task<'a>(
        &'a self,
        task: &'a Task,
        port: u16,
    ) -> BoxFuture<'a, io::Result<TcpStream>> {
        let streams = &self.0;
        Box::pin(async move {
            let address =
                addresses(&streams.consensus.view(), task).next().map(|(_, address)| address);
            let address = address.ok_or(io::ErrorKind::AddrNotAvailable)?;
            let runtime = streams.runtimes.find(task.template.runtime.runtime());
            let runtime = runtime.ok_or(io::ErrorKind::Unsupported)?;
            let connect = match runtime.has_interfaces() {
                true => runtime.connect_at(task.id, SocketAddrV4::new(address, port)),
                false => runtime.connect(task.id, port),
            };
            connect.await.map_err(|failure| io::Error::other(failure.to_line()))
        })
    }
}
