//! The state of the proxy that other parts of a node use: its limits, and the variables for starting tasks.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_model::id::TaskId;
use tokio::sync::{Semaphore, watch};

/// Maximum number of connections of each kind: to endpoints, to published ports, and from other nodes.
const CONNECTIONS_MAX: usize = 1024;
/// Each kind may have one connection for this many of the daemon's file descriptors. A connection needs up to two,
/// so more than half of the descriptors remain for the rest of the daemon.
const DESCRIPTORS_PER_CONNECTION: u64 = 16;
/// Maximum number of connections to local tasks that are being opened. Each needs a thread for a moment.
const OPENING_MAX: usize = 32;

/// Environment variables.
pub(super) type Variables = BTreeMap<String, String>;

/// A handle of a node's proxy. It permits no connections until the proxy runs.
#[derive(Debug, Clone)]
pub struct Proxy {
    /// Connections of local programs to services.
    pub(super) internal: Arc<Semaphore>,
    /// Connections to published ports. They have their own limit, so the outside cannot block the endpoints.
    pub(super) published: Arc<Semaphore>,
    /// Connections from other nodes, including those that entered there at published ports.
    pub(super) served: Arc<Semaphore>,
    pub(super) opening: Arc<Semaphore>,
    /// The variables of the tasks whose endpoints are open.
    pub(super) variables: watch::Sender<BTreeMap<TaskId, Variables>>,
}

impl Default for Proxy {
    fn default() -> Self {
        let permits = |count| Arc::new(Semaphore::new(count));
        Self {
            internal: permits(0),
            published: permits(0),
            served: permits(0),
            opening: permits(OPENING_MAX),
            variables: watch::Sender::default(),
        }
    }
}

impl Proxy {
    /// Permits connections. Call it once, with the daemon's limit of open files, if it has one.
    pub(super) fn open(&self, descriptors: Option<u64>) {
        let share =
            descriptors.and_then(|it| usize::try_from(it / DESCRIPTORS_PER_CONNECTION).ok());
        for kind in [&self.internal, &self.published, &self.served] {
            kind.add_permits(share.unwrap_or(usize::MAX).min(CONNECTIONS_MAX));
        }
    }

    /// Waits until the endpoints of `task` are open, and returns the variables with their addresses.
    ///
    /// # Cancel safety
    /// Safe.
    pub(crate) async fn variables_of(&self, task: TaskId) -> BTreeMap<String, String> {
        let mut all = self.variables.subscribe();
        // This handle keeps the channel open.
        let found = all.wait_for(|all| all.contains_key(&task)).await;
        found.ok().and_then(|all| all.get(&task).cloned()).unwrap_or_default()
    }
}
