//! A small ordered map on disk for vote, metadata and agent records.
//!
//! The map is held in memory, and is written to disk as a journal of batches in the log's record format. The
//! journal is rewritten when it has grown to several times the size of the map. The map is not meant for large
//! data. docs/design/storage.md explains why sled is not used.

mod batch;
mod count;
mod file;
mod read_map;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};

#[cfg(any(test, feature = "testing"))]
pub(super) use batch::{encode as batch_bytes, feed as feed_batch};

use batch::Map;
pub use batch::Write;
pub(super) use count::{partner_of, write as count_write};
pub(super) use read_map::{ReadMap, check_counts};

use super::disk::{Disk, Room};
use super::record::MAX_PAYLOAD;
use super::{DiskFault, Error, Table, segment};
use file::Journal;

/// A journal shorter than this is never rewritten.
const COMPACT_FLOOR: u64 = 64 << 10;
/// A journal is rewritten when it has grown to this many times the size of the map's content.
const COMPACT_FACTOR: u64 = 4;
/// Space for the batch that takes a journal beyond the length at which it is rewritten.
const LAST_BATCH: u64 = 256 << 10;

/// The length at which the journal of a map with `live` bytes is rewritten. Reserves the space for that journal
/// and for the next one.
fn plan_journal(disk: &dyn Disk, dir: &Path, live: u64) -> u64 {
    let compact_at = COMPACT_FLOOR.max(live * COMPACT_FACTOR);
    let file_bytes = compact_at.next_multiple_of(COMPACT_FLOOR) + LAST_BATCH;
    disk.reserve(dir, Room { file_bytes, spares: 1 });
    compact_at
}

/// The map. All clones of this value use the same map. All calls block.
#[derive(Debug, Clone)]
pub struct Kv(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    table: Table,
    /// Held during a sync, so that one sync serves all waiting callers. This mutex is always locked before
    /// `inner`.
    syncing: Mutex<()>,
    inner: Mutex<Inner>,
    fault: DiskFault,
    fresh: bool,
    /// A store has two maps, and this is the other one. It records how many batches of this map are durable.
    partner: OnceLock<Weak<Shared>>,
}

#[derive(Debug)]
struct Inner {
    map: Map,
    live: u64,
    journal: Journal,
    compact_at: u64,
}

impl Inner {
    fn set(&mut self, writes: &[Write]) {
        for write in writes {
            let old = match write {
                Write::Put(key, value) => {
                    self.live += batch::weight(key, value);
                    let old = self.map.insert(key.clone(), value.clone());
                    old.map_or(0, |old| batch::weight(key, &old))
                }
                Write::Remove(key) => {
                    self.map.remove(key).map_or(0, |old| batch::weight(key, &old))
                }
            };
            self.live -= old;
        }
    }
}

/// Converts a map without keeping it open.
#[derive(Debug)]
pub(super) struct MapConverter(Weak<Shared>);

impl MapConverter {
    /// Afterwards, the map's only file has the current key, durably.
    pub(super) fn run(&self) -> Result<(), Error> {
        let kv = Kv(self.0.upgrade().ok_or(Error::Busy)?);
        let Shared { disk, dir, table, fault, .. } = &*kv.0;
        fault.check()?;
        let mut inner = kv.inner();
        if !segment::keys(dir, *table).is_current(inner.journal.cipher.label()) {
            kv.rewrite(&mut inner)?;
        }
        segment::keep_only(&**disk, dir, std::slice::from_ref(&inner.journal.path), fault)
    }
}

impl Kv {
    pub(super) fn converter(&self) -> MapConverter {
        MapConverter(Arc::downgrade(&self.0))
    }

    /// Opens the map of `table` in `dir`; creates an empty one if necessary.
    ///
    /// # Errors
    /// [`Error::Damaged`] if synced data cannot be read back. A batch that is incomplete because its sync never
    /// finished is dropped with a warning.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        table: Table,
        fault: DiskFault,
    ) -> Result<Self, Error> {
        Self::read(disk, dir, table)?.open(fault)
    }

    /// Reads the map of `table` in `dir` without opening it for writing.
    ///
    /// # Errors
    /// The same as for [`Kv::open`].
    pub(super) fn read(disk: Arc<dyn Disk>, dir: &Path, table: Table) -> Result<ReadMap, Error> {
        ReadMap::read(disk, dir, table)
    }

    /// Creates a map that contains `writes`, atomically and durably. The folder must not have a map yet.
    pub(super) fn create(
        disk: Arc<dyn Disk>,
        dir: &Path,
        table: Table,
        writes: &[Write],
    ) -> Result<(), Error> {
        disk.create_dir(dir).map_err(Error::io("make", dir))?;
        let mut map = BTreeMap::new();
        for write in writes {
            match write {
                Write::Put(key, value) => map.insert(key.clone(), value.clone()),
                Write::Remove(key) => map.remove(key),
            };
        }
        Journal::write(&*disk, (dir, table), 1, &map, &DiskFault::default()).map(drop)
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.inner.lock().expect("no holder of the map panics")
    }

    /// Whether the folder had no map when it was opened.
    pub fn is_fresh(&self) -> bool {
        self.0.fresh
    }

    /// Whether the map has no entries.
    pub fn is_empty(&self) -> bool {
        self.inner().map.is_empty()
    }

    /// The monitor for failed syncs in this map's store.
    pub(super) fn fault(&self) -> &DiskFault {
        &self.0.fault
    }

    /// The folder of the map.
    pub fn dir(&self) -> &Path {
        &self.0.dir
    }

    /// The value of `key`.
    pub fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.inner().map.get(key).cloned()
    }

    /// All pairs whose key starts with `prefix`, in key order.
    pub fn scan(&self, prefix: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
        let inner = self.inner();
        let pairs =
            inner.map.range(prefix.to_vec()..).take_while(|(key, _)| key.starts_with(prefix));
        pairs.map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    /// All keys that start with `prefix`, in order.
    pub fn keys(&self, prefix: &[u8]) -> Vec<Vec<u8>> {
        let inner = self.inner();
        let keys = inner.map.range(prefix.to_vec()..).map(|(key, _)| key);
        keys.take_while(|key| key.starts_with(prefix)).cloned().collect()
    }

    /// Writes a batch, which is visible at once and durable after [`Kv::sync`]. The batch is atomic across a
    /// crash, unless it is larger than one record (4 MiB).
    ///
    /// # Errors
    /// After [`Error::TooLarge`], [`Error::DiskFull`] or [`Error::Io`], the call may be retried. The map in memory
    /// is unchanged, except that a batch of several records may be partly applied. The failed batch may still have
    /// reached the disk, so it may appear after a restart, unless a later batch succeeded.
    pub fn apply(&self, writes: &[Write]) -> Result<(), Error> {
        self.write(|_map| writes.to_vec())
    }

    /// The same as [`Kv::apply`], for writes that depend on the map's content.
    fn write(&self, writes: impl FnOnce(&Map) -> Vec<Write>) -> Result<(), Error> {
        self.0.fault.check()?;
        let mut inner = self.inner();
        let writes = writes(&inner.map);
        if writes.is_empty() {
            return Ok(());
        }
        for write in &writes {
            let size = write.size();
            if size > MAX_PAYLOAD {
                return Err(Error::TooLarge { size, limit: MAX_PAYLOAD });
            }
        }
        if inner.journal.needs_rewrite() {
            self.rewrite(&mut inner)?;
        } else if inner.journal.offset > inner.compact_at
            && let Err(error) = self.rewrite(&mut inner)
        {
            tracing::warn!(%error, "journal not rewritten; it continues to grow");
            inner.compact_at = inner.journal.offset * 2;
            self.0.fault.check()?;
        }
        for part in batch::split(&writes) {
            inner.journal.append(&batch::encode(part))?;
            inner.set(part);
        }
        Ok(())
    }

    fn rewrite(&self, inner: &mut Inner) -> Result<(), Error> {
        let (old, epoch) = (inner.journal.path.clone(), inner.journal.epoch + 1);
        let Shared { disk, dir, table, fault, .. } = &*self.0;
        inner.journal = Journal::write(&**disk, (dir, *table), epoch, &inner.map, fault)?;
        if let Err(error) = disk.remove(&old) {
            tracing::debug!(path = %old.display(), %error, "old journal left for the next start");
        }
        inner.compact_at = plan_journal(&**disk, dir, inner.live);
        Ok(())
    }

    /// Makes all previously applied batches durable.
    ///
    /// # Errors
    /// [`Error::Poisoned`] if the disk fails. All later calls then return the same error.
    pub fn sync(&self) -> Result<(), Error> {
        let _one_at_a_time = self.0.syncing.lock().expect("no holder of the map panics");
        self.0.fault.check()?;
        let (file, path, epoch, next) = {
            let journal = &self.inner().journal;
            if journal.is_durable() {
                return Ok(());
            }
            (journal.file.clone(), journal.path.clone(), journal.epoch, journal.next)
        };
        self.0.fault.watch(&path, file.sync())?;
        let mut inner = self.inner();
        if inner.journal.epoch == epoch {
            inner.journal.synced(next);
        }
        Ok(())
    }

    /// [`Kv::apply`], then [`Kv::sync`].
    ///
    /// # Errors
    /// The errors of [`Kv::apply`] and [`Kv::sync`].
    pub fn apply_durably(&self, writes: &[Write]) -> Result<(), Error> {
        let Some(partner) = self.0.partner.get().filter(|_map| !writes.is_empty()) else {
            self.apply(writes)?;
            return self.sync();
        };
        let mut count = 0;
        self.write(|map| {
            count = count::own(map) + 1;
            [writes, &[count::write(count)]].concat()
        })?;
        self.sync()?;
        if let Some(partner) = partner.upgrade() {
            Self(partner).note_partner(count);
        }
        Ok(())
    }

    /// Records, without a sync, that the other map has `count` durable batches.
    fn note_partner(&self, count: u64) {
        let noted = self.write(|map| match partner_of(map) < count {
            true => vec![count::partner_write(count)],
            false => Vec::new(),
        });
        if let Err(error) = noted {
            tracing::debug!(%error, "writes of the other table not counted");
        }
    }

    /// Links two maps of one store, so that each map records the other map's number of durable batches.
    pub(super) fn link(&self, other: &Self) {
        for (one, two) in [(self, other), (other, self)] {
            // This is set once, when the store is opened.
            let _first = one.0.partner.set(Arc::downgrade(&two.0));
        }
    }

    /// Size of the journal on disk in bytes.
    pub fn disk_bytes(&self) -> u64 {
        self.inner().journal.offset
    }
}

#[cfg(test)]
mod tests;
