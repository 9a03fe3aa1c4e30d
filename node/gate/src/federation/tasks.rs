//! The ports of this cluster's tasks, for services that are exported to other sites.

use std::io;
use std::path::PathBuf;

use swarm_model::task::Task;
use swarm_runtime::process::DATA_PLANE;
use tokio::net::TcpStream;

use super::host::Host;

impl Host {
    /// The directory of this node's data plane.
    pub fn data_plane_dir(&self) -> PathBuf {
        self.data_dir().join(DATA_PLANE)
    }

    /// Whether a task is in a network and may get new connections. Needs no leader.
    pub fn takes_connections(&self, task: &Task) -> bool {
        self.mesh.as_ref().is_some_and(|it| it.takes_connections(task))
    }

    /// Connects to a task of this node at its address in a network, so its loopback ports stay closed.
    ///
    /// # Errors
    /// When the task does not run here, is in no network, or does not listen on `port`.
    pub async fn connect_to_task(&self, task: &Task, port: u16) -> io::Result<TcpStream> {
        self.mesh.as_ref().ok_or(io::ErrorKind::NotConnected)?.connect_to_task(task, port).await
    }
}
