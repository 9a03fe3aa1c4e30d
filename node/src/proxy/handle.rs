//! The part of the proxy's state that the rest of the node uses: the connection limits, and the environment
//! variables that tasks get when they start. The variables hold the addresses of *endpoints*. An endpoint is a
//! local address at which tasks reach one port of a service.

use std::sync::Arc;

use swarm_agent::endpoints::EndpointVariables;
use tokio::sync::Semaphore;

/// Maximum number of connections of each kind in [`Limits`]. A proxied connection to another node takes one stream
/// of the mesh connection to that node. The limit is so low that one mesh connection has a stream for every
/// connection that enters at this node.
const CONNECTIONS_MAX: usize = 512;
/// Each connection limit is the daemon's file descriptor limit divided by this number. Including its listening
/// sockets, the proxy uses at most half of the descriptors.
const DESCRIPTORS_PER_CONNECTION: usize = 16;
/// The limit of listening sockets is the daemon's file descriptor limit divided by this number.
const DESCRIPTORS_PER_LISTENER: usize = 8;
/// The cap on the file descriptor limit in these calculations. The cap is also used if the daemon has no limit.
const DESCRIPTORS_MAX: usize = 1 << 17;
/// Maximum number of connections to local tasks that are being opened at the same time. Opening a connection
/// briefly needs a thread.
const OPENING_MAX: usize = 32;

/// Separate limits for connections from tasks and connections from outside clients, so that outside clients cannot
/// starve the tasks.
#[derive(Debug, Clone)]
pub(super) struct Limits {
    tasks: Arc<Semaphore>,
    outside: Arc<Semaphore>,
}

impl Limits {
    pub(super) fn of(&self, is_outside: bool) -> &Arc<Semaphore> {
        if is_outside { &self.outside } else { &self.tasks }
    }
}

/// A handle of a node's proxy. It permits no connections until the proxy runs.
#[derive(Debug, Clone)]
pub struct Proxy {
    /// Connections that enter at this node.
    pub(super) entering: Limits,
    /// Connections from other nodes.
    pub(super) served: Limits,
    /// Listening sockets.
    pub(super) listeners: Arc<Semaphore>,
    pub(super) opening: Arc<Semaphore>,
    /// The variables of the tasks whose endpoints are open.
    pub(crate) variables: EndpointVariables,
}

impl Default for Proxy {
    fn default() -> Self {
        let permits = |count| Arc::new(Semaphore::new(count));
        Self {
            entering: Limits { tasks: permits(0), outside: permits(0) },
            served: Limits { tasks: permits(0), outside: permits(0) },
            listeners: permits(0),
            opening: permits(OPENING_MAX),
            variables: EndpointVariables::default(),
        }
    }
}

impl Proxy {
    /// Starts to permit connections. Call this once. `descriptors` is the daemon's limit on open files, if there
    /// is a limit.
    pub(super) fn open(&self, descriptors: Option<u64>) {
        let descriptors = descriptors.and_then(|count| usize::try_from(count).ok());
        let descriptors = descriptors.unwrap_or(usize::MAX).min(DESCRIPTORS_MAX);
        let connections = CONNECTIONS_MAX.min(descriptors / DESCRIPTORS_PER_CONNECTION);
        for Limits { tasks, outside } in [&self.entering, &self.served] {
            tasks.add_permits(connections);
            outside.add_permits(connections);
        }
        self.listeners.add_permits(descriptors / DESCRIPTORS_PER_LISTENER);
    }
}
