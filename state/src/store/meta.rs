//! Metadata of the data directory: format, cluster, node, and positions of the log.

use std::sync::{Arc, Mutex, MutexGuard};

use swarm_model::id::{ClusterId, NodeId};

use super::codec::{self, Kind};
use super::kv::{Kv, Write};
use super::{DiskFault, Error, Position, Table};

/// The newest format of the data directory.
pub const FORMAT: u32 = 2;

const FORMAT_KEY: &[u8] = b"mf";
const IDENTITY_KEY: &[u8] = b"mi";
const HIGH_WATER_KEY: &[u8] = b"mh";
const PURGED_KEY: &[u8] = b"mp";
const COMMITTED_KEY: &[u8] = b"mc";

/// The node and the cluster that the data directory belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
}

/// The table of metadata. All clones of this value use the same table.
#[derive(Debug, Clone)]
pub struct MetaTable {
    kv: Kv,
    /// The latest note from `note_committed`, until that note is written durably.
    committed: Arc<Mutex<Option<Note>>>,
}

/// A note in memory that says which log record is the newest committed one.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Note {
    index: u64,
    bytes: Vec<u8>,
    /// Whether the note was already written without a sync.
    hinted: bool,
}

impl Note {
    fn write(&self) -> Write {
        MetaTable::put(COMMITTED_KEY, &self.bytes)
    }
}

impl MetaTable {
    pub(super) fn new(kv: Kv) -> Self {
        Self { kv, committed: Arc::default() }
    }

    fn value(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let Some(bytes) = self.kv.get(key) else { return Ok(None) };
        codec::open(Kind::Meta, &bytes).map(|value| Some(value.to_vec())).map_err(|what| {
            Error::damaged(Table::Votes, self.kv.dir(), 0, format!("metadata: {what}"))
        })
    }

    fn words<const N: usize>(&self, key: &[u8]) -> Result<Option<[u8; N]>, Error> {
        let Some(value) = self.value(key)? else { return Ok(None) };
        value.try_into().map(Some).map_err(|value: Vec<u8>| {
            let what = format!("metadata of {} bytes instead of {N}", value.len());
            Error::damaged(Table::Votes, self.kv.dir(), 0, what)
        })
    }

    fn put(key: &[u8], value: &[u8]) -> Write {
        Write::Put(key.to_vec(), codec::seal(Kind::Meta, value))
    }

    /// The data directory's format; `None` before the first start.
    pub(super) fn format(&self) -> Result<Option<u32>, Error> {
        Ok(self.words(FORMAT_KEY)?.map(u32::from_le_bytes))
    }

    pub(super) fn format_write(format: u32) -> Write {
        Self::put(FORMAT_KEY, &format.to_le_bytes())
    }

    #[cfg(test)]
    pub(super) fn write_format(&self, format: u32) -> Result<(), Error> {
        self.kv.apply_durably(&[Self::format_write(format)])
    }

    /// The node and the cluster of the directory; `None` before the node joined a cluster.
    ///
    /// # Errors
    /// [`Error::Damaged`].
    pub fn identity(&self) -> Result<Option<Identity>, Error> {
        let Some(bytes) = self.words::<32>(IDENTITY_KEY)? else { return Ok(None) };
        let half = |at: usize| {
            let chunk = bytes[at..].first_chunk().expect("32 bytes hold two ids");
            u128::from_le_bytes(*chunk)
        };
        let (cluster, node) = (ClusterId::from_raw(half(0)), NodeId::from_raw(half(16)));
        Ok(Some(Identity { cluster, node }))
    }

    /// Durably assigns the directory to `identity`. Repeating the call is not an error.
    ///
    /// # Errors
    /// [`Error::OtherCluster`] or [`Error::OtherNode`] if the directory belongs to another cluster or node.
    pub fn claim(&self, identity: Identity) -> Result<(), Error> {
        if let Some(found) = self.identity()? {
            if found.cluster != identity.cluster {
                let (expected, found) = (identity.cluster, found.cluster);
                return Err(Error::OtherCluster { expected, found });
            }
            if found.node != identity.node {
                return Err(Error::OtherNode { expected: identity.node, found: found.node });
            }
            return Ok(());
        }
        let mut bytes = identity.cluster.raw().to_le_bytes().to_vec();
        bytes.extend_from_slice(&identity.node.raw().to_le_bytes());
        self.kv.apply_durably(&[Self::put(IDENTITY_KEY, &bytes)])
    }

    fn position(&self, key: &[u8]) -> Result<Option<Position>, Error> {
        Ok(self.words(key)?.map(|bytes| Position::from_bytes(&bytes)))
    }

    /// The high-water mark: the newest log record that is known to be durable.
    ///
    /// # Errors
    /// [`Error::Damaged`].
    pub fn high_water(&self) -> Result<Option<Position>, Error> {
        self.position(HIGH_WATER_KEY)
    }

    /// Durably sets the high-water mark. The note about the newest committed record is written at the same time,
    /// if that record is at or before the mark.
    pub(super) fn set_high_water(&self, mark: Option<Position>) -> Result<(), Error> {
        let mut writes = vec![match mark {
            Some(mark) => Self::put(HIGH_WATER_KEY, &mark.to_bytes()),
            None => Write::Remove(HIGH_WATER_KEY.to_vec()),
        }];
        let covered = |note: &mut Note| mark.is_some_and(|mark| note.index <= mark.index);
        let noted = self.noted().take_if(covered);
        writes.extend(noted.as_ref().map(Note::write));
        let written = self.kv.apply_durably(&writes);
        if written.is_err() && self.noted().is_none() {
            *self.noted() = noted;
        }
        written
    }

    /// Writes the high-water mark without a sync. The mark survives a killed process, but possibly not a power
    /// cut.
    pub(super) fn hint_high_water(&self, mark: Position) -> Result<(), Error> {
        let writes = [Self::put(HIGH_WATER_KEY, &mark.to_bytes())].into_iter();
        self.kv.apply(&writes.chain(self.new_hint(mark.index + 1)).collect::<Vec<_>>())
    }

    /// Writes the note about the newest committed record, without a sync. Does nothing if the note was already
    /// written, or if the record's index is not below `durable_end`.
    pub(super) fn hint_committed(&self, durable_end: u64) -> Result<(), Error> {
        self.kv.apply(&self.new_hint(durable_end).into_iter().collect::<Vec<_>>())
    }

    fn new_hint(&self, durable_end: u64) -> Option<Write> {
        let mut noted = self.noted();
        let note = noted.as_mut().filter(|note| !note.hinted && note.index < durable_end)?;
        // If this write fails, the note is written with the next durable high-water mark.
        note.hinted = true;
        Some(note.write())
    }

    /// The monitor for failed syncs of this store.
    pub(super) fn fault(&self) -> &DiskFault {
        self.kv.fault()
    }

    fn noted(&self) -> MutexGuard<'_, Option<Note>> {
        self.committed.lock().expect("no holder of the note panics")
    }

    /// Whether a note about the newest committed record still has to be written durably.
    pub(super) fn has_note(&self) -> bool {
        self.noted().is_some()
    }

    /// The newest log record that was purged.
    ///
    /// # Errors
    /// [`Error::Damaged`].
    pub fn last_purged(&self) -> Result<Option<Position>, Error> {
        self.position(PURGED_KEY)
    }

    /// Sets the newest purged record durably.
    pub(super) fn set_last_purged(&self, last: Position) -> Result<(), Error> {
        self.kv.apply_durably(&[Self::put(PURGED_KEY, &last.to_bytes())])
    }

    /// The bytes that were last passed to [`Self::note_committed`]. After a crash, they may be those of an earlier
    /// call.
    ///
    /// # Errors
    /// [`Error::Damaged`].
    pub fn committed(&self) -> Result<Option<Vec<u8>>, Error> {
        match self.noted().clone() {
            Some(noted) => Ok(Some(noted.bytes)),
            None => self.value(COMMITTED_KEY),
        }
    }

    /// Notes the index of the newest committed record, with opaque bytes. The call does not access the disk: the
    /// note is written together with the next high-water mark, or by [`SyncHandle::hint_committed`].
    ///
    /// [`SyncHandle::hint_committed`]: super::SyncHandle::hint_committed
    pub fn note_committed(&self, index: u64, committed: &[u8]) {
        *self.noted() = Some(Note { index, bytes: committed.to_vec(), hinted: false });
    }
}
