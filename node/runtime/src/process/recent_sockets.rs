//! The listening sockets that were recently found for the ports of tasks.
//!
//! Reading the kernel's list of sockets takes several milliseconds, which is too slow to repeat for each
//! connection of a proxy. The caller still has to check that the task has the cached sockets open.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use swarm_model::id::TaskId;
use tokio::time::Instant;

/// How long an entry is used.
const LIFETIME: Duration = Duration::from_secs(1);

/// The sockets of a task on one port.
#[derive(Debug, Clone)]
pub(super) struct Sockets {
    pub(super) inodes: BTreeSet<u64>,
    /// The addresses that reach these sockets.
    pub(super) at: Vec<SocketAddr>,
}

/// The sockets by task and port.
#[derive(Debug, Default)]
pub(super) struct RecentSockets(Mutex<BTreeMap<(TaskId, u16), (Instant, Sockets)>>);

impl RecentSockets {
    pub(super) fn get(&self, task: TaskId, port: u16) -> Option<Sockets> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (found_at, sockets) = all.get(&(task, port))?;
        (found_at.elapsed() < LIFETIME).then(|| sockets.clone())
    }

    pub(super) fn insert(&self, task: TaskId, port: u16, sockets: Sockets) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, (found_at, _)| found_at.elapsed() < LIFETIME);
        all.insert((task, port), (Instant::now(), sockets));
    }
}
