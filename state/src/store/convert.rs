//! Brings all tables of an open store to the current key of their directory, or decrypts them.
//!
//! Each file names its own key and is replaced atomically, so a conversion can stop anywhere and be repeated.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use super::disk::Disk;
use super::kv::{Kv, MapConverter};
use super::log::{LogConverter, LogTable};
use super::snapshot::{SnapshotConverter, SnapshotTable};
use super::{DiskFault, Error, segment};

/// The folders of the tables that were set aside.
const SET_ASIDE: [&str; 4] = [
    "replica.damaged/kv",
    "replica.damaged/log",
    "replica.damaged/snapshots",
    "agent.damaged/agent",
];

/// Converts the tables of a store. It does not keep the store open.
#[derive(Debug, Clone)]
pub struct Converter(Arc<Mutex<Tables>>);

#[derive(Debug)]
struct Tables {
    disk: Weak<dyn Disk>,
    folder: PathBuf,
    maps: [MapConverter; 2],
    log: LogConverter,
    snapshots: SnapshotConverter,
}

impl Converter {
    pub(super) fn new(
        (disk, folder): (&Arc<dyn Disk>, &Path),
        maps: [&Kv; 2],
        log: &LogTable,
        snapshots: &SnapshotTable,
    ) -> Self {
        Self(Arc::new(Mutex::new(Tables {
            disk: Arc::downgrade(disk),
            folder: folder.to_owned(),
            maps: maps.map(Kv::converter),
            log: log.converter(),
            snapshots: snapshots.converter(),
        })))
    }

    /// Rewrites every file that lacks the current key, while the tables stay in use. Afterwards, older keys are no
    /// longer needed. Tables that were set aside cannot be read, and are removed. The keys must not change during
    /// the call.
    ///
    /// # Errors
    /// Errors of the disk, and [`Error::Busy`]. The store stays intact; repeat the call.
    pub fn run(&self) -> Result<(), Error> {
        let tables = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let disk = tables.disk.upgrade().ok_or(Error::Busy)?;
        // Older programs read the first map before they change anything, and refuse its format.
        tables.maps.iter().try_for_each(MapConverter::run)?;
        tables.snapshots.run(Arc::clone(&disk))?;
        tables.log.run()?;
        for dir in SET_ASIDE.map(|name| tables.folder.join(name)) {
            if !disk.list(&dir).map_err(Error::io("list", &dir))?.is_empty() {
                tracing::warn!(dir = %dir.display(), "removing a damaged table: it cannot get the new key");
                segment::keep_only(&*disk, &dir, &[], &DiskFault::default())?;
            }
        }
        disk.erase_spares().map_err(Error::io("erase the spare files in", &tables.folder))
    }
}

#[cfg(test)]
mod tests;
