//! Delays one message on a simulated connection by its transit time. If the link is cut when the message is due,
//! the message waits until the link is open, and then takes a new transit time.
//!
//! This file does not handle the answers to messages, or the order of the messages in a stream.

use swarm_model::id::NodeId;
use tokio::time::{Duration, Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::fabric::Fabric;
use crate::rpc::Lane;
use crate::transport::CallError;

/// The two ends of a connection, from the sender's side.
#[derive(Debug, Clone)]
pub(super) struct Path {
    pub(super) fabric: Fabric,
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) lane: Lane,
    /// Cancelled when the connection is closed.
    pub(super) closed: CancellationToken,
}

impl Path {
    /// The same connection from the other end.
    pub(super) fn back(&self) -> Self {
        Self { from: self.to, to: self.from, ..self.clone() }
    }

    /// The transit time of the next message once the link is open.
    pub(super) fn transit(&self) -> Duration {
        let state = &mut *self.fabric.state();
        state.link(self.from, self.to).message(&mut state.rng)
    }

    /// Waits until a message that is sent now has arrived.
    ///
    /// # Errors
    /// [`CallError::Closed`] if the connection closes first.
    pub(super) async fn carry(&self) -> Result<(), CallError> {
        self.arrive(Instant::now() + self.transit()).await
    }

    /// Waits until `due`, and longer while the link is cut.
    ///
    /// # Errors
    /// [`CallError::Closed`] if the connection closes first.
    pub(super) async fn arrive(&self, due: Instant) -> Result<(), CallError> {
        tokio::select! {
            biased;
            () = self.closed.cancelled() => Err(CallError::Closed),
            () = self.travel(due) => Ok(()),
        }
    }

    async fn travel(&self, mut due: Instant) {
        let mut topology = self.fabric.topology();
        loop {
            sleep_until(due).await;
            topology.mark_unchanged();
            if self.fabric.state().is_open((self.from, self.to, self.lane)) {
                return;
            }
            // `changed` never fails here, because `self.fabric` keeps the sender of the `topology` channel alive.
            if topology.changed().await.is_err() {
                return;
            }
            due = Instant::now() + self.transit();
        }
    }
}
