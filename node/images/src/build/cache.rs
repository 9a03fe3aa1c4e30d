//! The build cache. The file `steps/KEY` names the layer of a step, and the file's modification time records when
//! the step was last used.
//!
//! The files are not synced. If a file is damaged or missing, its step simply runs again.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::draft::StepResult;
use crate::{Digest, Error, Freed, Images};

/// A step stays in the cache if a build has used it within this time, unless the disk is nearly full.
pub const CACHE_AGE: Duration = Duration::from_secs(7 * 24 * 3600);

fn read(path: &Path) -> Option<StepResult> {
    serde_json::from_slice(&swarm_file::read(path).ok()?).ok()
}

impl Images {
    fn steps(&self) -> PathBuf {
        self.dir().join("steps")
    }

    /// Looks up the step with this key, and marks it as used.
    pub(super) fn cached_step(&self, key: Digest, now: SystemTime) -> Option<StepResult> {
        let path = self.steps().join(key.hex());
        let made = read(&path)?;
        // If this fails, the step only expires earlier.
        File::open(&path).and_then(|file| file.set_modified(now)).ok();
        Some(made)
    }

    pub(super) fn cache_step(&self, key: Digest, made: &StepResult) -> io::Result<()> {
        let text = serde_json::to_vec(made).expect("serializes to JSON");
        fs::create_dir_all(self.steps())?;
        fs::write(self.steps().join(key.hex()), swarm_file::with_checksum(&text))
    }

    /// Removes the steps that were last used before `before`, or all steps if `before` is `None`. Also removes the
    /// layers that only the removed steps need.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn prune_steps(&self, before: Option<SystemTime>) -> Result<Freed, Error> {
        self.need_writes("remove the build cache")?;
        let mut parts = BTreeSet::from_iter(self.forget_steps(Some(SystemTime::UNIX_EPOCH)));
        for kept in self.forget_steps(before) {
            parts.remove(&kept);
        }
        self.free_parts(&parts)
    }

    /// Removes the steps that were last used before `before`, or all steps if `before` is `None`. Returns the
    /// blobs and layers of the remaining steps.
    pub(crate) fn forget_steps(&self, before: Option<SystemTime>) -> Vec<Digest> {
        let mut kept = Vec::new();
        for entry in fs::read_dir(self.steps()).into_iter().flatten().flatten() {
            let used = entry.metadata().and_then(|data| data.modified());
            if before.is_some_and(|before| used.is_ok_and(|used| used >= before)) {
                let layer = read(&entry.path()).and_then(|made| made.layer);
                kept.extend(layer.iter().flat_map(|layer| [layer.diff_id, layer.blob.digest]));
            } else if let Err(error) = fs::remove_file(entry.path()) {
                tracing::warn!(path = %entry.path().display(), %error, "cannot remove a cached step");
            }
        }
        kept
    }
}
