//! What the sampler of a node has measured. `sampling` fills it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use swarm_gate::remote::metrics::Sample;
use swarm_metrics::{Gauges, History};
use tokio::sync::watch;

/// The newest sample and the history.
#[derive(Debug, Default)]
pub struct Sampler {
    pub(super) newest: watch::Sender<Sample>,
    history: Mutex<History>,
}

impl Sampler {
    /// The newest sample of the machine; `None` on a simulated node.
    pub fn gauges(&self) -> Option<Gauges> {
        self.newest.borrow().machine
    }

    /// Blocks while the history is being read from or written to the disk.
    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
