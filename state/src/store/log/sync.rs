//! Makes the log durable, from any thread. Also maintains the high-water mark, which is the stored position of the
//! newest record that is known to be durable.
//!
//! One sync covers every record that was appended before the sync began. The mark is rarely saved durably, because
//! that costs an additional sync.

use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};

use super::shared::{Mark, Shared};
use crate::mistake::{Mistake, planted};
use crate::store::{Error, Position};

/// Syncs a log; clones share it. All calls block.
#[derive(Debug, Clone)]
pub struct SyncHandle {
    shared: Arc<Shared>,
}

impl SyncHandle {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// Waits for a running sync to finish. No new sync starts until the returned guard is dropped.
    pub(super) fn pause(&self) -> Result<MutexGuard<'_, Mark>, Error> {
        let guard = self.shared.syncing.lock().expect("no holder of the sync lock panics");
        self.shared.fault.check()?;
        Ok(guard)
    }

    /// Makes durable every record that was appended before the call, and returns the position of the newest such
    /// record.
    ///
    /// # Errors
    /// [`Error::Poisoned`] if the disk fails. All later calls then return the same error, and only records that
    /// were already durable may be acknowledged.
    pub fn sync(&self) -> Result<Option<Position>, Error> {
        let mut saved = self.pause()?;
        self.sync_paused(&mut saved)
    }

    /// [`SyncHandle::sync`] for a caller that holds the guard from [`SyncHandle::pause`].
    pub(super) fn sync_paused(&self, saved: &mut Mark) -> Result<Option<Position>, Error> {
        let shared = &*self.shared;
        let (files, dir_dirty, end, last) = {
            let mut state = shared.state();
            let mut files = Vec::new();
            for segment in state.segments.iter_mut().filter(|segment| segment.dirty) {
                segment.dirty = false;
                files.push((segment.file.clone(), segment.path.clone()));
            }
            (files, std::mem::take(&mut state.dir_dirty), state.end, state.last())
        };
        for (file, path) in &files {
            shared.fault.watch(path, file.sync())?;
        }
        if dir_dirty {
            shared.fault.watch(&shared.dir, shared.disk.sync_dir(&shared.dir))?;
        }
        shared.durable_end.store(end, Ordering::Release);
        // Save the mark durably only if a new segment has begun, which happens once every few thousand records.
        // Otherwise write the mark without a sync.
        let noted = if dir_dirty { self.save(saved, last) } else { self.hint(saved, last) };
        if let Err(error) = noted {
            tracing::warn!(%error, "high-water mark not saved; the older one stays valid");
        }
        Ok(last)
    }

    /// Records below this index are durable.
    pub fn durable_end(&self) -> u64 {
        self.shared.durable_end()
    }

    /// Makes the log durable and records the log's end. Call this at a clean stop, and when nothing was appended
    /// for about a second. The call writes nothing if nothing changed.
    ///
    /// # Errors
    /// Errors of the disk; the older mark stays valid.
    pub fn save_high_water(&self) -> Result<(), Error> {
        let mut saved = self.pause()?;
        let last = self.sync_paused(&mut saved)?;
        if last != saved.at || !saved.durable || self.shared.meta.has_note() {
            return self.save(&mut saved, last);
        }
        Ok(())
    }

    /// Writes the index of the newest committed record without a sync. The index survives a killed process, but
    /// possibly not a power cut.
    ///
    /// # Errors
    /// Errors of the disk; the older index stays valid.
    pub fn hint_committed(&self) -> Result<(), Error> {
        self.shared.meta.hint_committed(self.durable_end())
    }

    fn save(&self, saved: &mut Mark, mark: Option<Position>) -> Result<(), Error> {
        if planted(Mistake::LoseHighWater) {
            return Ok(());
        }
        // A restart may find the new mark even if writing it failed, so a later truncation must assume the higher
        // of the old and the new mark.
        let at = saved.at.max(mark);
        *saved = Mark { at, durable: false };
        self.shared.meta.set_high_water(mark)?;
        *saved = Mark { at: mark, durable: true };
        Ok(())
    }

    /// Writes the mark without a sync. If the process is killed, the mark lets the next start recognize a broken
    /// end of the log as damage. The mark is written only if `last` is still the newest record. Otherwise the next
    /// start relies on the newer record, because each record stores how far the log was durable when the record
    /// was written.
    fn hint(&self, saved: &mut Mark, last: Option<Position>) -> Result<(), Error> {
        let Some(last) = last.filter(|last| Some(*last) != saved.at) else { return Ok(()) };
        if planted(Mistake::LoseHighWater) {
            return Ok(());
        }
        if self.shared.state().end == last.index + 1 {
            // As in `save`, the mark may reach the disk even if the write fails.
            *saved = Mark { at: Some(last), durable: false };
            self.shared.meta.hint_high_water(last)?;
        }
        Ok(())
    }

    /// Lowers the high-water mark below `end`, before the records from `end` onwards are cut off.
    pub(super) fn lower_high_water(&self, saved: &mut Mark, end: u64) -> Result<(), Error> {
        if saved.at.is_none_or(|mark| mark.index < end) {
            return Ok(());
        }
        let lower = match end.checked_sub(1) {
            Some(index) => Some(self.shared.position(index)?),
            None => None,
        };
        self.save(saved, lower)
    }
}
