//! Reads committed records for the replicas that tail this replica.

use std::io;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};

use swarm_state::store::Digest;

use crate::log_store::Reader;
use crate::options::RECORDS_PER_MESSAGE;
use crate::types::{Entry, LogId, Vote};
use crate::wire::LogAt;

/// Maximum size of the records in one message. The limit is lower than for a follower, because each slow tailing
/// replica keeps one message in memory here.
const MESSAGE_BYTES: usize = 512 << 10;

/// Reads the log until the archive is closed. Clones share the reader.
#[derive(Debug, Clone)]
pub(crate) struct Archive(Arc<Mutex<Option<Reader>>>);

/// The continuation of the log after a record.
#[derive(Debug)]
pub(super) enum Stretch {
    /// The next record was purged, so a snapshot has to be sent instead.
    Purged,
    /// The next record, if this log has it, and as many following records as fit into one message.
    Records { prev: Option<LogId>, entries: Vec<Entry> },
}

impl Archive {
    pub(crate) fn new(reader: Reader) -> Self {
        Self(Arc::new(Mutex::new(Some(reader))))
    }

    /// Drops the reader, so that the archive no longer keeps the log's tables open.
    pub(crate) fn close(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
    }

    fn reader(&self) -> io::Result<Reader> {
        let reader = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        reader.ok_or_else(|| io::Error::other("consensus has stopped here"))
    }

    /// See [`Reader::vote`].
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).as_ref()?.vote()
    }

    /// See [`Reader::save_position`].
    pub(crate) fn save_position(&self) -> io::Result<()> {
        self.reader()?.save_position()
    }

    /// See [`Reader::end_of_old_segments`].
    pub(crate) fn end_of_old_segments(&self) -> Option<u64> {
        self.reader().ok()?.end_of_old_segments()
    }

    /// Digests of the log up to each of `ends`.
    pub(crate) fn digests(&self, ends: &[u64]) -> io::Result<Vec<Digest>> {
        Ok(self.reader()?.digests(ends))
    }

    /// Some records from `first` on, committed or not; empty if `first` is past the end of the log.
    pub(crate) fn read(&self, first: u64) -> io::Result<Vec<Entry>> {
        self.reader()?.read(first..u64::MAX, MESSAGE_BYTES)
    }

    /// The records after `at`, limited to the range `agreed`. The records in that range cannot change,
    /// because this replica has applied them.
    pub(super) fn after(
        &self,
        at: Option<LogAt>,
        agreed: RangeInclusive<u64>,
    ) -> io::Result<Stretch> {
        let (&kept, &upto) = (agreed.start(), agreed.end());
        let reader = self.reader()?;
        let nothing = Stretch::Records { prev: None, entries: Vec::new() };
        let first = match at {
            // The asking replica is ahead of this replica.
            Some(at) if at.index > upto => return Ok(nothing),
            Some(at) => at.index + 1,
            None => 0,
        };
        if first < reader.first_index().max(kept) {
            return Ok(Stretch::Purged);
        }
        let prev = match at {
            Some(at) => match reader.id_at(at.index)? {
                Some(id) => Some(id),
                // The record at `at` was purged after the check above.
                None => return Ok(Stretch::Purged),
            },
            None => None,
        };
        let end = upto.saturating_add(1).min(first.saturating_add(RECORDS_PER_MESSAGE));
        let entries = reader.read(first..end, MESSAGE_BYTES)?;
        match entries.first() {
            Some(entry) if entry.log_id.index != first => Ok(Stretch::Purged),
            Some(_) | None => Ok(Stretch::Records { prev, entries }),
        }
    }
}
