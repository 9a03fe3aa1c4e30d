//! The connections of a running node, as a hub or site needs them.

use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use swarm_model::id::NodeId;
use swarm_model::task::Task;
use swarm_net::tunnel::{Internet, TcpPort};
use swarm_net::views::Views;
use tokio::io::DuplexStream;
use tokio::net::TcpStream;

use super::topics::Topics;

/// A node with peers and tasks.
pub trait Mesh: std::fmt::Debug + Send + Sync {
    /// The node's way out over TCP, and its TCP port.
    fn tunnels(&self) -> Option<(Arc<dyn Internet>, Arc<TcpPort>)>;

    /// The newest state. Wakes for changes of records, nodes, accounts and namespaces, not of services.
    fn cluster_views(&self) -> Views;

    /// Waits until this node leads, and returns a future that ends with that leadership.
    fn leadership(&self) -> BoxFuture<'_, BoxFuture<'static, ()>>;

    /// The listeners for streams.
    fn topics(&self) -> &Topics;

    /// Opens a stream to the listener of `topic` on `node`.
    fn connect(&self, node: NodeId, topic: &'static str)
    -> BoxFuture<'_, io::Result<DuplexStream>>;

    /// Whether a task is in a network and may get new connections.
    fn takes_connections(&self, task: &Task) -> bool;

    /// Connects to a task of this node at its address in a network.
    fn connect_to_task<'a>(
        &'a self,
        task: &'a Task,
        port: u16,
    ) -> BoxFuture<'a, io::Result<TcpStream>>;
}
