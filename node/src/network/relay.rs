//! Carries frames between this node's data plane and the mesh, for nodes that the data plane cannot reach
//! directly. The data plane decides which frames take this way. The frames stay encrypted.

use std::io;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use swarm_model::id::NodeId;
use swarm_net::transport::Transport;
use swarm_network::relay::{Connection, MESSAGE_MAX};
use tokio::io::Interest;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::sleep;

/// Pause after a failure, for example a lack of file descriptors.
const RETRY: Duration = Duration::from_secs(1);

/// Whether `error` means that no data plane runs, or that its version cannot relay frames.
fn is_gone(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused)
}

/// The connection to the data plane. The reference is weak, so the connection closes when [`Self::run`] ends.
#[derive(Debug, Default)]
pub(crate) struct Relay(Mutex<Weak<Connection>>);

impl Relay {
    fn current(&self) -> MutexGuard<'_, Weak<Connection>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Hands a frame from another node to the data plane. Never waits: the frame is lost if the data plane is down
    /// or behind.
    pub(crate) fn deliver(&self, from: NodeId, frame: &[u8]) {
        let connection = self.current().upgrade();
        if let Some(connection) = connection {
            connection.send(from, frame.len(), frame);
        }
    }

    /// Sends the frames of the data plane in `dir` through the mesh. The value in `told` changes whenever a data
    /// plane has received a new state. Each data plane receives one after its start.
    pub(super) async fn run(
        &self,
        dir: &Path,
        mesh: &dyn Transport,
        mut told: watch::Receiver<u64>,
    ) {
        while told.changed().await.is_ok() {
            while let Err(error) = self.carry(dir, mesh).await {
                tracing::debug!(%error, "no container traffic is relayed through the mesh");
                if is_gone(&error) {
                    break;
                }
                // The data plane may still run, and its next state may be a long time away.
                sleep(RETRY).await;
            }
        }
    }

    /// Runs until the data plane exits.
    async fn carry(&self, dir: &Path, mesh: &dyn Transport) -> io::Result<()> {
        let connection = Arc::new(Connection::open(dir)?);
        *self.current() = Arc::downgrade(&connection);
        // This copy of the socket only serves to wait for messages.
        let ready = UnixStream::from_std(connection.as_fd().try_clone_to_owned()?.into())?;
        let mut buffer = vec![0; MESSAGE_MAX];
        let mut pass_on = || {
            let frames = connection.receive(&mut buffer)?;
            for frame in frames.bytes.chunks(frames.each) {
                // The data plane's probes notice frames that are lost or too large.
                mesh.overlay_datagram(frames.node, Bytes::copy_from_slice(frame)).ok();
            }
            Ok(())
        };
        loop {
            ready.async_io(Interest::READABLE, &mut pass_on).await?;
            // Heavy traffic must not keep the daemon's other work waiting.
            yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_data_plane_ends_the_attempts_to_connect() {
        let dir = tempfile::tempdir().unwrap();
        assert!(is_gone(&Connection::open(dir.path()).unwrap_err()));
        assert!(!is_gone(&io::ErrorKind::UnexpectedEof.into()));
        assert!(!is_gone(&rustix::io::Errno::MFILE.into()));
    }
}
