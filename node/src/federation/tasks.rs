//! The ports of this cluster's tasks, for services that are exported to other sites.

use std::io;
use std::net::SocketAddrV4;
use std::path::PathBuf;

use swarm_model::task::Task;
use swarm_runtime::process::DATA_PLANE;
use tokio::net::TcpStream;

use super::host::Host;
use crate::network::{addresses, takes_connections};

impl Host {
    /// The directory of this node's data plane.
    pub fn data_plane_dir(&self) -> PathBuf {
        self.data_dir().join(DATA_PLANE)
    }

    /// Whether a task is in a network and may get new connections. Needs no leader.
    pub fn takes_connections(&self, task: &Task) -> bool {
        let Some(core) = &self.core else { return false };
        let view = core.with_own_statuses(&self.view());
        addresses(&view, task).next().is_some()
            && view
                .tasks
                .get(&task.id)
                .is_some_and(|it| takes_connections(it, core.id, &core.heard()))
    }

    /// Connects to a task of this node at its address in a network, so its loopback ports stay closed.
    ///
    /// # Errors
    /// When the task does not run here, is in no network, or does not listen on `port`.
    pub async fn connect_to_task(&self, task: &Task, port: u16) -> io::Result<TcpStream> {
        let core = self.core.as_ref().ok_or(io::ErrorKind::NotConnected)?;
        let address = addresses(&self.view(), task).next().map(|(_, address)| address);
        let address = address.ok_or(io::ErrorKind::AddrNotAvailable)?;
        let runtime = core.runtimes.find(task.template.runtime.runtime());
        let runtime = runtime.ok_or(io::ErrorKind::Unsupported)?;
        let connect = match runtime.has_interfaces() {
            true => runtime.connect_at(task.id, SocketAddrV4::new(address, port)),
            false => runtime.connect(task.id, port),
        };
        connect.await.map_err(|failure| io::Error::other(failure.to_line()))
    }
}
