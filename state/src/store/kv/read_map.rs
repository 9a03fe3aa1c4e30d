//! A key-value map that has been read from disk but not yet opened for writing. Callers can therefore check the
//! map before any of its files change.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

use super::batch::{self, Map};
use super::count::{own, partner_of};
use super::file::{self, FoundJournal, Journal};
use super::{Inner, Kv, Shared, plan_journal};
use crate::store::disk::Disk;
use crate::store::{DiskFault, Error, Table};

/// The content of a map's folder.
#[derive(Debug)]
pub(in crate::store) struct ReadMap {
    disk: Arc<dyn Disk>,
    pub(in crate::store) dir: PathBuf,
    pub(in crate::store) table: Table,
    pub(in crate::store) map: Map,
    found: Option<FoundJournal>,
}

impl ReadMap {
    /// Reads the map from the newest journal file in `dir`.
    pub(super) fn read(disk: Arc<dyn Disk>, dir: &Path, table: Table) -> Result<Self, Error> {
        disk.create_dir(dir).map_err(Error::io("make", dir))?;
        // An unfinished file that is removed now may be the table's only spare.
        plan_journal(&*disk, dir, 0);
        let found = file::read(&*disk, dir, table)?;
        let mut map = Map::new();
        if let Some(found) = &found {
            batch::replay(found, table, &mut map)?;
        }
        Ok(Self { disk, dir: dir.to_owned(), table, map, found })
    }

    /// Makes the map durable and opens it for writing.
    pub(in crate::store) fn open(self, fault: DiskFault) -> Result<Kv, Error> {
        let Self { disk, dir, table, map, found } = self;
        let fresh = found.is_none();
        let live = map.iter().map(|(key, value)| batch::weight(key, value)).sum();
        let compact_at = plan_journal(&*disk, &dir, live);
        let epoch = found.as_ref().map_or(1, |found| found.epoch + 1);
        let journal = match found {
            Some(found) => found.secure(&*disk, &dir)?,
            None => None,
        };
        let journal = match journal {
            Some(journal) => journal,
            None => Journal::write(&*disk, (&dir, table), epoch, &map, &fault)?,
        };
        // Older journals are removed only after the current journal is durable.
        file::remove_others(&*disk, &dir, &journal)?;
        let inner = Mutex::new(Inner { map, live, journal, compact_at });
        let (syncing, partner) = (Mutex::new(()), OnceLock::new());
        Ok(Kv(Arc::new(Shared { disk, dir, table, syncing, inner, fault, fresh, partner })))
    }
}

/// Checks that neither of the store's two maps has lost a write. Each map counts its own durable batches of
/// writes, and also records the other map's count. A map is refused if its own count is lower than the other map's
/// record of it.
pub(in crate::store) fn check_counts(one: &ReadMap, two: &ReadMap) -> Result<(), Error> {
    for (map, other) in [(one, two), (two, one)] {
        let (found, expected) = (own(&map.map), partner_of(&other.map));
        if found < expected {
            return Err(Error::RolledBack {
                table: map.table,
                file: map.dir.clone(),
                expected: format!("write {expected}"),
                found: format!("write {found}"),
            });
        }
    }
    Ok(())
}
