//! The Raft log: append-only segment files with a cache of the newest records.
//!
//! The log has one writer ([`LogTable`]), any number of readers ([`LogReader`]) and syncing threads
//! ([`SyncHandle`]). Records can therefore be written and read during a sync. Raft defines the payloads.
//! docs/design/storage.md has the format and the crash rules.

mod cache;
mod convert;
mod digest;
mod entry;
mod reader;
mod recover;
mod shared;
mod sync;

use std::path::Path;
use std::sync::Arc;

pub(super) use convert::LogConverter;
pub use digest::Digest;
use entry::to_u64;
pub use entry::{LogOptions, Record};
pub use reader::LogReader;
pub use sync::SyncHandle;

use super::disk::Disk;
use super::meta::MetaTable;
use super::record::{self, MAX_PAYLOAD};
use super::segment::write_zeroed;
use super::{Error, Position};
use shared::Shared;

/// The log's only writer. All calls block.
#[derive(Debug)]
pub struct LogTable {
    shared: Arc<Shared>,
    /// Whether a write failed half-way. The next record then goes to a new segment, so that the incomplete record
    /// is ignored.
    dirty_tail: bool,
}

impl LogTable {
    /// Opens the log in `dir`, or creates an empty log. `meta` stores how far the log is durable and how far it
    /// was purged.
    ///
    /// # Errors
    /// [`Error::Damaged`] and [`Error::RolledBack`] if durable records cannot be read back. Incomplete records
    /// whose sync never finished are dropped with a warning.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        meta: MetaTable,
        options: LogOptions,
    ) -> Result<Self, Error> {
        let shared = Arc::new(recover::open(disk, dir, meta, options)?);
        Ok(Self { shared, dirty_tail: false })
    }

    pub(super) fn converter(&self) -> LogConverter {
        LogConverter(Arc::downgrade(&self.shared))
    }

    /// A handle for reading, for any thread.
    pub fn reader(&self) -> LogReader {
        LogReader::new(self.shared.clone())
    }

    /// A handle for making appended records durable, for any thread.
    pub fn sync_handle(&self) -> SyncHandle {
        SyncHandle::new(self.shared.clone())
    }

    /// The index of the first record, or of the next one if the log is empty.
    pub fn first_index(&self) -> u64 {
        self.shared.state().start
    }

    /// The newest record, if the log has any.
    pub fn last(&self) -> Option<Position> {
        self.shared.state().last()
    }

    /// The newest record that was purged.
    pub fn purged(&self) -> Option<Position> {
        self.shared.state().purged
    }

    /// Bytes written to files since the log was opened, zeros included.
    pub fn bytes_written(&self) -> u64 {
        self.shared.bytes_written()
    }

    /// See [`LogReader::read`].
    ///
    /// # Errors
    /// The same as for [`LogReader::read`].
    pub fn read(
        &self,
        range: std::ops::Range<u64>,
        max_bytes: usize,
    ) -> Result<Vec<Record>, Error> {
        self.reader().read(range, max_bytes)
    }

    /// See [`SyncHandle::sync`].
    ///
    /// # Errors
    /// The same as for [`SyncHandle::sync`].
    pub fn sync(&self) -> Result<Option<Position>, Error> {
        self.sync_handle().sync()
    }

    /// Appends records with one write: readable at once, durable after a sync.
    ///
    /// # Errors
    /// [`Error::NotNext`] or [`Error::TooLarge`] for mistakes of the caller, [`Error::DiskFull`] and [`Error::Io`]
    /// from the disk. After an error, nothing was appended, and the call may be repeated.
    pub fn append(&mut self, records: &[Record]) -> Result<(), Error> {
        self.shared.fault.check()?;
        let (Some(newest), mut expected) = (records.last(), self.shared.state().end) else {
            return Ok(());
        };
        for record in records {
            if record.index != expected {
                return Err(Error::NotNext { expected, found: record.index });
            }
            let (size, limit) = (record.payload.len(), MAX_PAYLOAD);
            if size > limit {
                return Err(Error::TooLarge { size, limit });
            }
            expected += 1;
        }
        let shared = self.shared.clone();
        let _appending = shared.appending();
        let overhead = record::OVERHEAD + shared.state().newest().cipher.overhead();
        let size = records.iter().map(|record| record.payload.len() + overhead).sum();
        self.make_room(size)?;
        let (place, mut prev) = self.shared.place();
        let durable_end = self.shared.durable_end();
        let mut bytes = Vec::with_capacity(size + 1);
        let mut offsets = Vec::with_capacity(records.len());
        let mut nonces = place.cipher.nonces(records.len());
        for record in records {
            let offset = place.offset + to_u64(bytes.len());
            offsets.push(u32::try_from(offset).expect("a segment is far below 4 GiB"));
            let (id, link) = ((record.index, record.term), (durable_end, prev));
            let file = (place.epoch, &place.cipher, nonces.pop());
            prev = record::seal(&mut bytes, file, id, link, &record.payload);
        }
        let (size, step) = (bytes.len(), self.shared.options.zero_step);
        let zeroed = write_zeroed(&*place.file, place.offset, bytes, place.zeroed, step);
        let zeroed = zeroed.map_err(|error| {
            self.dirty_tail = true;
            Error::io("write", &place.path)(error)
        })?;
        self.shared.count(zeroed.max(place.zeroed) - place.zeroed + to_u64(size));
        let mut state = self.shared.state();
        state.appended(records, newest.position(), prev, &offsets, to_u64(size), zeroed);
        Ok(())
    }

    /// Makes sure that `size` bytes can be written to the newest segment.
    fn make_room(&mut self, size: usize) -> Result<(), Error> {
        let full = {
            let state = self.shared.state();
            let segment = state.newest();
            let end = segment.end + to_u64(size);
            end >= self.shared.options.segment_bytes && !segment.offsets.is_empty()
        };
        if self.dirty_tail {
            // The new segment must be durable. Otherwise a crash could bring back the records of the failed write
            // in place of the new records.
            let handle = self.sync_handle();
            let _no_sync_meanwhile = handle.pause()?;
            let end = self.shared.state().end;
            self.shared.begin_segment(Some(end))?;
            self.dirty_tail = false;
        } else if full {
            self.shared.begin_segment(None)?;
        }
        Ok(())
    }

    /// Cuts off every record after `last_kept` (all, for `None`), durably.
    ///
    /// # Errors
    /// [`Error::Absent`] if `last_kept` was purged or never written; otherwise errors of the disk. After an error,
    /// nothing was cut off.
    pub fn truncate_after(&mut self, last_kept: Option<u64>) -> Result<(), Error> {
        let end = last_kept.map_or(0, |index| index + 1);
        let handle = self.sync_handle();
        let mut mark = handle.pause()?;
        let (here, start) = {
            let state = self.shared.state();
            (state.end, state.start)
        };
        if end >= here && !self.dirty_tail {
            return Ok(());
        }
        let end = end.min(here);
        if end < start {
            return Err(Error::Absent { index: end });
        }
        handle.lower_high_water(&mut mark, end)?;
        self.shared.begin_segment(Some(end))?;
        self.dirty_tail = false;
        Ok(())
    }

    /// Durably removes every record up to `last`. After a snapshot from another node, `last` may be beyond the
    /// log's end. Only whole files are removed, so disk space is freed in steps.
    ///
    /// # Errors
    /// Errors of the disk. After an error, either all of the records were purged, or none.
    pub fn purge_upto(&mut self, last: Position) -> Result<(), Error> {
        let handle = self.sync_handle();
        let mut mark = handle.pause()?;
        if last.index < self.first_index() {
            return Ok(());
        }
        // Sync first: the remaining records must not depend on files that are removed.
        handle.sync_paused(&mut mark)?;
        // The purged position is written before any file is removed, so that a restart never mistakes the removed
        // files for damage.
        self.shared.meta.set_last_purged(last)?;
        let beyond = {
            let mut state = self.shared.state();
            state.purged = Some(last);
            state.digests.forget(last);
            state.start = last.index + 1;
            state.jump_gap()
        };
        if beyond {
            // The old segment must not receive further records, even if creating the new segment fails.
            self.dirty_tail = true;
            self.shared.begin_segment(Some(last.index + 1))?;
            self.dirty_tail = false;
        }
        self.shared.drop_dead_segments();
        Ok(())
    }

    /// Records how far the log is durable, at a clean stop or while the log is idle.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn save_high_water(&self) -> Result<(), Error> {
        self.sync_handle().save_high_water()
    }
}

#[cfg(test)]
mod tests;
