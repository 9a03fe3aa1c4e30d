//! The interface for replacing the program of this machine's node.

use std::fmt::Debug;
use std::path::PathBuf;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_gate::remote::request::UpgradeState;
use swarm_model::id::RequestId;

/// Replaces the program of this machine's node, and restarts its daemon.
pub trait Upgrader: Debug + Send + Sync {
    /// The path at which a received program is stored.
    ///
    /// # Errors
    /// Why this node cannot be upgraded now.
    fn place(&self) -> Result<PathBuf, String>;

    /// Begins the upgrade to `program`, which restarts the daemon. `within` is the time limit for the node to
    /// rejoin its cluster. Returns the version of the program.
    ///
    /// # Errors
    /// The reason why the upgrade cannot begin. Nothing has changed then.
    fn begin(
        &self,
        program: PathBuf,
        within: Duration,
        request: RequestId,
    ) -> BoxFuture<'static, Result<String, String>>;

    /// The state of the upgrade with this request id.
    fn state(&self, request: RequestId) -> UpgradeState;
}
