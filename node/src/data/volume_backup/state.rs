//! What the backups of one node share in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use swarm_model::backup::{BackupPlan, BackupReport};
use swarm_model::id::ObjectId;
use swarm_model::meta::Version;
use swarm_model::units::Timestamp;
use tokio::sync::{Semaphore, watch};

/// With two backups at a time, one slow target does not delay all others.
const RUNS_MAX: usize = 2;
/// Maximum number of files that a target node has in memory for its peers.
const FILES_MAX: usize = 4;

/// How this node's backups of one plan went.
#[derive(Debug, Clone, Default)]
pub(super) struct Progress {
    pub(super) report: BackupReport,
    /// The version of the plan, the time and the count, if the last runs have made no backup.
    pub(super) failures: Option<(Version, Timestamp, u32)>,
    /// The last restore, or copy of a former holder, that has started a run.
    pub(super) attempted: Option<swarm_data::copies::Position>,
    /// The slots without a backup when the last run started.
    pub(super) attempted_slots: Vec<u32>,
}

#[derive(Debug)]
pub(crate) struct Backups {
    pub(super) progress: watch::Sender<BTreeMap<ObjectId, Progress>>,
    /// The plans that have a run.
    pub(super) busy: watch::Sender<BTreeSet<ObjectId>>,
    pub(super) runs: Semaphore,
    /// Limits the lists that users ask for. Each may derive a key, which takes much memory.
    pub(super) lists: Arc<Semaphore>,
    /// Limits the snapshots that users ask for.
    pub(super) copies: Arc<Semaphore>,
    /// Held during a freeze.
    pub(super) freezing: Mutex<()>,
    pub(super) files: Semaphore,
    /// The sizes of the repositories that this node stores, as far as they have been measured.
    pub(super) stored: Mutex<BTreeMap<String, u64>>,
    pub(super) keys: swarm_repository::KnownKeys,
}

impl Default for Backups {
    fn default() -> Self {
        let (progress, busy, freezing, stored, keys) = Default::default();
        let (runs, files) = (Semaphore::new(RUNS_MAX), Semaphore::new(FILES_MAX));
        let [lists, copies] = [RUNS_MAX; 2].map(|it| Arc::new(Semaphore::new(it)));
        Self { progress, busy, runs, lists, copies, freezing, files, stored, keys }
    }
}

impl Backups {
    /// The progress at the present target of `plan`, if it is in memory.
    pub(super) fn of(&self, id: ObjectId, plan: &BackupPlan) -> Option<Progress> {
        self.progress.borrow().get(&id).filter(|it| it.report.since == plan.since).cloned()
    }

    /// Marks all of `ids` as busy, unless one of them is.
    pub(super) fn claim(&self, ids: &[ObjectId]) -> bool {
        self.busy.send_if_modified(|busy| {
            let is_free = !ids.iter().any(|id| busy.contains(id));
            busy.extend(ids.iter().filter(|_| is_free));
            is_free
        })
    }
}
