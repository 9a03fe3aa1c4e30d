//! Ties a session on an upgraded connection to the TCP port that accepted the connection.

use std::convert::Infallible;

use tokio::sync::mpsc;

/// A request extension that is attached to each request on the TCP port. The connection counts as open while a
/// clone of the lease exists.
#[derive(Debug, Clone)]
pub(crate) struct Lease(mpsc::Sender<Infallible>);

impl Lease {
    /// A lease, and a future that completes when all clones of the lease are dropped. Dropping the future revokes
    /// the lease.
    pub(crate) fn new() -> (Self, impl Future<Output = ()>) {
        let (sender, mut receiver) = mpsc::channel(1);
        (Self(sender), async move {
            receiver.recv().await;
        })
    }

    /// Waits until the port is closed.
    pub(crate) async fn revoked(&self) {
        self.0.closed().await;
    }
}
