//! The files that one backup stores.

use std::fs::File;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use swarm_data::guard::{Step, judge};
use swarm_repository::Draft;
use swarm_volumes::Snapshot;

use crate::data::live_files::LiveFiles;
use crate::worker::Worker;

/// What a job stores.
pub(super) enum Source {
    /// The files of the cluster, and its state.
    Cluster(PathBuf, Arc<Mutex<File>>),
    /// The files as they are while the job reads them.
    Live(LiveFiles),
    /// The volume itself, of which the target already has most.
    Draft(Box<Draft>, LiveFiles),
    /// A snapshot that shares the volume's blocks, which keeps the freeze short. `None` until the freeze.
    Snapshot(Option<Arc<Temporary>>),
}

/// A snapshot that is removed after its backup.
pub(super) struct Temporary {
    pub(super) worker: Arc<Worker>,
    pub(super) snapshot: Snapshot,
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let Self { worker, snapshot: Snapshot { volume, name, .. } } = self;
        // The next start of the daemon removes what is left.
        if let Ok(verdict) =
            judge(&worker.consensus.view(), *volume, worker.id, Step::RemoveSnapshot(name))
        {
            worker.volumes.remove_snapshot(&verdict, *volume, name).ok();
        }
    }
}
