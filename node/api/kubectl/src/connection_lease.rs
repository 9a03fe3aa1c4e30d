//! Lets the API's TCP port keep track of a connection after an HTTP upgrade, as for `exec` or `port-forward`. The
//! session on such a connection runs in a separate task. It must still count towards the port's connection limit,
//! and must end when the port is closed.

use std::convert::Infallible;

use tokio::sync::mpsc;

/// A handle for one connection to the TCP port. Each request on the connection carries a clone as an HTTP
/// extension. The connection counts as open while a clone of the lease exists.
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

    /// Waits until the lease is revoked, which happens when the port is closed.
    pub(crate) async fn revoked(&self) {
        self.0.closed().await;
    }
}
