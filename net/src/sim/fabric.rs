//! The data that all parts of a simulated network share: its state, notifications of changes, and the owner of its
//! tasks.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;

use super::state::State;
use crate::task::TaskGroup;

/// Clones are handles to the same network.
#[derive(Debug, Clone)]
pub(super) struct Fabric {
    state: Arc<Mutex<State>>,
    /// Incremented whenever a link is cut or healed and whenever a node stops or starts, so that blocked messages
    /// check their link again.
    topology: watch::Sender<u64>,
    tasks: TaskGroup,
}

impl Fabric {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            state: Arc::new(Mutex::new(State::new(seed))),
            topology: watch::Sender::new(0),
            tasks: TaskGroup::new(),
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn tasks(&self) -> &TaskGroup {
        &self.tasks
    }

    pub(super) fn topology(&self) -> watch::Receiver<u64> {
        self.topology.subscribe()
    }

    pub(super) fn changed(&self) {
        self.topology.send_modify(|version| *version += 1);
    }
}
