//! openraft's log, stored in the tables of the crate `state`. Records can be read as soon as they are appended. A
//! separate thread syncs the records in batches, and reports them as written only after the sync.

mod writer;

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::{Arc, Mutex, PoisonError};

use crate::payload;
use crate::table_access::{User, is_full, wait_for_room};
use crate::timing::SaveTime;
use crate::types::{self, Entry, LogId, Types, Vote};
use crate::wire::{Ballot, LogAt};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::{LogState, OptionalSend};
use swarm_file::blocking::Blocking;
use swarm_net::frame;
use swarm_state::mistake::{Mistake, plant};
use swarm_state::store::{
    Digest, Error, LogReader, LogTable, MetaTable, Position, Record, SyncHandle, VoteTable,
};
use tokio::time::Instant;

use writer::Writer;

/// Maximum total size of the records in one message to a follower.
const MESSAGE_BYTES: usize = 1 << 20;

/// The log and the vote of this node.
pub(crate) struct LogStore {
    table: Arc<Mutex<LogTable>>,
    meta: MetaTable,
    writer: Writer,
    work: Blocking,
    reader: Reader,
    /// Records below this index are committed, as far as openraft has reported.
    agreed: u64,
    /// Receives the duration of each save of a vote.
    pub(crate) save_time: SaveTime,
}

/// Reads the log. Each async task that reads has its own clone.
#[derive(Debug, Clone)]
pub(crate) struct Reader {
    log: LogReader,
    sync: SyncHandle,
    vote: Arc<Mutex<Option<Vote>>>,
    _user: User,
}

impl LogStore {
    /// Takes over the tables and starts the writer.
    pub(crate) fn open(
        log: LogTable,
        vote: VoteTable,
        meta: MetaTable,
        work: Blocking,
        user: User,
    ) -> io::Result<Self> {
        let known = match vote.read()? {
            Some(bytes) => Some(Vote::from(decode::<Ballot>(&bytes)?)),
            None => None,
        };
        let vote_known = Arc::new(Mutex::new(known));
        let (records, sync) = (log.reader(), log.sync_handle());
        let reader = Reader { log: records, sync, vote: vote_known, _user: user.clone() };
        let writer = Writer::start(log.sync_handle(), vote, work, user)?;
        let (table, save_time) = (Arc::new(Mutex::new(log)), SaveTime::default());
        Ok(Self { table, meta, writer, work, reader, agreed: 0, save_time })
    }

    /// The last vote. At startup, it is used to check that the stored tables agree with each other.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.reader.vote()
    }

    /// Reads the log independently of openraft.
    pub(crate) fn reader(&self) -> Reader {
        self.reader.clone()
    }

    /// Does blocking work with the table; waits while the disk is full.
    async fn with_table(
        &self,
        change: impl Fn(&mut LogTable) -> Result<(), Error> + Clone + Send + 'static,
    ) -> io::Result<()> {
        loop {
            let (table, change) = (self.table.clone(), change.clone());
            let work = move || {
                let mut table = table.lock().unwrap_or_else(PoisonError::into_inner);
                Ok(change(&mut table)?)
            };
            match self.work.try_run(work).await {
                Err(error) if is_full(&error) => wait_for_room(&error).await,
                result => return result,
            }
        }
    }

    fn append_now(&self, records: &[Record]) -> io::Result<()> {
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(table.append(records)?)
    }
}

impl Reader {
    /// The lowest index that may still be in this log.
    pub(crate) fn first_index(&self) -> u64 {
        self.log.first_index()
    }

    /// See [`LogReader::end_of_old_segments`].
    pub(crate) fn end_of_old_segments(&self) -> Option<u64> {
        self.log.end_of_old_segments()
    }

    /// The log id at `index`, if that record is in this log or is the most recently purged record.
    pub(crate) fn id_at(&self, index: u64) -> io::Result<Option<LogId>> {
        if let Some(purged) = self.log.purged().filter(|purged| purged.index == index) {
            return Ok(Some(log_id(purged)));
        }
        let found = self.read(index..index.saturating_add(1), 1)?;
        Ok(found.first().map(|entry| entry.log_id).filter(|id| id.index == index))
    }

    /// See [`LogReader::digests`].
    pub(crate) fn digests(&self, ends: &[u64]) -> Vec<Digest> {
        self.log.digests(ends)
    }

    /// Makes all records durable, together with the position of the newest committed record.
    pub(crate) fn save_position(&self) -> io::Result<()> {
        Ok(self.sync.save_high_water()?)
    }

    /// The records in `range` that this log has.
    pub(crate) fn read(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let start = range.start.max(self.log.first_index());
        let records = match self.log.read(start..range.end, max_bytes) {
            // The records were purged between the two calls.
            Err(Error::Absent { .. }) => Vec::new(),
            records => records?,
        };
        records.into_iter().map(entry).collect()
    }

    /// The saved vote. A newer vote takes effect on other nodes only after it is visible here.
    pub(crate) fn vote(&self) -> Option<Vote> {
        *self.vote.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set_vote(&self, vote: Vote) {
        *self.vote.lock().unwrap_or_else(PoisonError::into_inner) = Some(vote);
    }
}

fn entry(record: Record) -> io::Result<Entry> {
    let payload = payload::decode(record.payload).map_err(io::Error::other)?;
    Ok(Entry::new(types::log_id(record.term, record.index), payload))
}

fn record(entry: &Entry) -> Record {
    let LogAt { term, index } = (&entry.log_id).into();
    Record { index, term, payload: payload::encode(&entry.payload) }
}

fn position(id: &LogId) -> Position {
    Position { index: id.index, term: id.leader_id.term }
}

fn log_id(position: Position) -> LogId {
    types::log_id(position.term, position.index)
}

fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    frame::decode(bytes).map_err(io::Error::other)
}

fn half_open(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(&first) => first,
        Bound::Excluded(&before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(&last) => last.saturating_add(1),
        Bound::Excluded(&end) => end,
        Bound::Unbounded => u64::MAX,
    };
    start..end.max(start)
}

impl RaftLogReader<Types> for Reader {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.read(half_open(&range), usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start..end, MESSAGE_BYTES)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.vote())
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Reader;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let last_purged_log_id = self.reader.log.purged().map(log_id);
        let last_log_id = self.reader.log.last().map(log_id).or(last_purged_log_id);
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Reader {
        self.reader.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let bytes = frame::encode(&Ballot::from(vote));
        let mut began = Instant::now();
        while let Err(error) = self.writer.save_vote(bytes.clone()).await {
            if !is_full(&error) {
                return Err(error);
            }
            wait_for_room(&error).await;
            began = Instant::now();
        }
        self.save_time.note(began.elapsed());
        self.reader.set_vote(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let Some(committed) = committed {
            // The commit position reaches the disk a moment later. If the node restarts before then, it finds an
            // older position, and learns the current position from the leader.
            self.meta.note_committed(committed.index, &frame::encode(&LogAt::from(&committed)));
            self.agreed = committed.index.saturating_add(1);
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let Some(bytes) = self.meta.committed()? else { return Ok(None) };
        let committed = decode::<LogAt>(&bytes)?;
        // There is no need to check that the log reaches this position. Only a damaged log ends earlier, and
        // damage is detected when the log is opened.
        self.agreed = committed.index.saturating_add(1);
        Ok(Some(committed.into()))
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records: Vec<_> = entries.into_iter().map(|entry| record(&entry)).collect();
        // Append on the calling thread, because a write into the page cache is cheaper than a switch to another
        // thread.
        while let Err(error) = self.append_now(&records) {
            if !is_full(&error) {
                return Err(error);
            }
            wait_for_room(&error).await;
        }
        self.writer.flush(flushed).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let last = last.map(|id| id.index);
        let end = last.map_or(0, |last| last.saturating_add(1));
        let mut agreed = self.agreed;
        plant(Mistake::CutAgreed, &mut agreed, 0);
        if end < agreed {
            let lost = agreed - 1;
            return Err(io::Error::other(format!(
                "records {end} to {lost} are committed in this replica, but the leader has \
                 different records at these indexes: they are not removed"
            )));
        }
        self.with_table(move |table| table.truncate_after(last)).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let upto = position(&upto);
        self.with_table(move |table| table.purge_upto(upto)).await
    }
}

#[cfg(test)]
mod conformance;
