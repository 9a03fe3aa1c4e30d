//! The data plane's end of the connection on which the daemon relays frames through the mesh.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use swarm_model::id::NodeId;

use crate::relay::{Connection, Frames, Listener, MESSAGE_MAX};
use crate::time::pause_after_failed_accept;

/// The connection to the daemon, while the daemon runs.
#[derive(Debug, Default)]
pub(super) struct Relay(Mutex<Option<Arc<Connection>>>);

impl Relay {
    fn current(&self) -> MutexGuard<'_, Option<Arc<Connection>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Hands frames for `node` to the daemon. Never waits: the frames are lost if the daemon is down or behind.
    pub(super) fn send(&self, node: NodeId, each: usize, frames: &[u8]) {
        let connection = self.current().clone();
        if let Some(connection) = connection {
            connection.send(node, each, frames);
        }
    }

    /// Serves one daemon after the other, and calls `receive` with the frames from other nodes. Never returns.
    pub(super) fn serve(&self, listener: &Listener, mut receive: impl FnMut(Frames<'_>)) {
        let mut buffer = vec![0; MESSAGE_MAX];
        loop {
            let Ok(connection) = listener.accept().map(Arc::new) else {
                pause_after_failed_accept();
                continue;
            };
            *self.current() = Some(connection.clone());
            while let Ok(frames) = connection.receive(&mut buffer) {
                receive(frames);
            }
            *self.current() = None;
        }
    }
}
