//! Collects the image layers that the node should check for damaged files.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

/// Layers of containers that have started or failed since the last [`SuspectLayers::take`].
#[derive(Debug, Default)]
pub struct SuspectLayers {
    layers: Mutex<Layers>,
    /// Notified when layers are added.
    pub changed: Notify,
}

/// Directories of layers.
#[derive(Debug, Default)]
pub struct Layers {
    /// Layers of containers that have failed.
    pub failed: BTreeSet<PathBuf>,
    /// Layers of containers that have started.
    pub started: BTreeSet<PathBuf>,
}

impl SuspectLayers {
    fn layers(&self) -> MutexGuard<'_, Layers> {
        self.layers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn fail(&self, layers: Vec<PathBuf>) {
        self.layers().failed.extend(layers);
        self.changed.notify_one();
    }

    pub(crate) fn start(&self, layers: &[PathBuf]) {
        self.layers().started.extend(layers.iter().cloned());
        self.changed.notify_one();
    }

    /// The layers that were added since the last call.
    pub fn take(&self) -> Layers {
        std::mem::take(&mut *self.layers())
    }
}
