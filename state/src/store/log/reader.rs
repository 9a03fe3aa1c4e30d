//! Reads the log from any thread. Recent records come from memory, and older records from the segments.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use swarm_file::vault::Cipher;

use super::Record;
use super::digest::Digest;
use super::shared::{Shared, State};
use super::to_u64;
use crate::store::disk::DiskFile;
use crate::store::record::{self, HEAD, OVERHEAD, Stored};
use crate::store::{Error, Position, Table};

/// Reads a log; clones share the log. All calls block, but reading a cached record only waits for a short lock.
#[derive(Debug, Clone)]
pub struct LogReader {
    shared: Arc<Shared>,
}

/// A range of records in one file.
struct Run {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    cipher: Cipher,
    epoch: u64,
    offset: u64,
    length: usize,
    next: u64,
}

fn run(state: &State, range: &Range<u64>, max_bytes: usize) -> Option<Run> {
    let segment = state.segment_of(range.start)?;
    let offset = segment.offset(range.start);
    let size = |index| {
        let size = segment.offset(index + 1) - segment.offset(index);
        usize::try_from(size).map_or(usize::MAX, |size| size - OVERHEAD - segment.cipher.overhead())
    };
    let limit = range.end.min(segment.next());
    let mut next = range.start + 1;
    let mut payload = size(range.start);
    while next < limit {
        payload = payload.saturating_add(size(next));
        if payload > max_bytes {
            break;
        }
        next += 1;
    }
    let length = usize::try_from(segment.offset(next) - offset).ok()?;
    let (path, file) = (segment.path.clone(), segment.file.clone());
    Some(Run {
        path,
        file,
        cipher: segment.cipher.clone(),
        epoch: segment.epoch,
        offset,
        length,
        next,
    })
}

impl LogReader {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }

    /// The index of the first record. If the log is empty, this is the index that the next record will get.
    pub fn first_index(&self) -> u64 {
        self.shared.state().start
    }

    /// The last record before the newest segment. Purging up to this record removes all older files. `None` if
    /// there is no such record.
    pub fn end_of_old_segments(&self) -> Option<u64> {
        let state = self.shared.state();
        state.newest().first.checked_sub(1).filter(|last| *last >= state.start)
    }

    /// The newest record, if the log has any.
    pub fn last(&self) -> Option<Position> {
        self.shared.state().last()
    }

    /// The newest record that was purged.
    pub fn purged(&self) -> Option<Position> {
        self.shared.state().purged
    }

    /// Returns digests of the log's content up to each index in `ends`, and up to the log's start and end. The
    /// digests are sorted by index. An index is left out if no digest is available for it. All digests are from
    /// the same moment.
    pub fn digests(&self, ends: &[u64]) -> Vec<Digest> {
        let state = self.shared.state();
        let mut ends = [ends, &[state.start, state.end]].concat();
        ends.sort_unstable();
        ends.dedup();
        ends.into_iter().filter_map(|end| state.digests.at(end)).collect()
    }

    /// Reads consecutive records of `range`, up to `max_bytes` of payload in total, or up to the log's end. The
    /// first record is returned even if it is larger than `max_bytes`.
    ///
    /// # Errors
    /// [`Error::Absent`] if `range.start` was purged; [`Error::Damaged`] if stored bytes changed.
    pub fn read(&self, range: Range<u64>, max_bytes: usize) -> Result<Vec<Record>, Error> {
        let mut records = Vec::new();
        let mut rest = range;
        let mut room = max_bytes;
        loop {
            let run = {
                let state = self.shared.state();
                if records.is_empty() && rest.start < state.start && !rest.is_empty() {
                    return Err(Error::Absent { index: rest.start });
                }
                if rest.is_empty() || rest.start >= state.end {
                    return Ok(records);
                }
                if let Some(cached) = state.cache.read(&rest, room) {
                    let fits = |first: &Record| records.is_empty() || first.payload.len() <= room;
                    if cached.first().is_some_and(fits) {
                        records.extend(cached);
                    }
                    return Ok(records);
                }
                run(&state, &rest, room)
            };
            let Some(run) = run else { return Ok(records) };
            let fresh = load(&run, rest.start)?;
            let size = fresh.iter().map(|record| record.payload.len()).sum::<usize>();
            if size > room && !records.is_empty() {
                return Ok(records);
            }
            records.extend(fresh);
            if size >= room {
                return Ok(records);
            }
            room -= size;
            rest.start = run.next;
        }
    }
}

/// Reads a range and checks every record again: stored bytes may decay while the node runs.
fn load(run: &Run, first: u64) -> Result<Vec<Record>, Error> {
    let mut bytes = vec![0; run.length];
    let read = run.file.read_at(run.offset, &mut bytes).map_err(Error::io("read", &run.path))?;
    bytes.truncate(read);
    let bytes = Bytes::from(bytes);
    let mut records = Vec::new();
    let mut at = 0;
    for index in first..run.next {
        let Stored::Record(head) = record::decode(&bytes, at, run.epoch) else {
            return Err(Error::damaged(
                Table::Log,
                &run.path,
                run.offset + to_u64(at),
                "a record has changed",
            ));
        };
        if head.index != index {
            return Err(Error::damaged(
                Table::Log,
                &run.path,
                run.offset + to_u64(at),
                "the record has an unexpected index",
            ));
        }
        let mut payload = bytes.slice(at + HEAD..at + HEAD + head.length);
        if run.cipher.label().is_some() {
            let opened = run.cipher.open(&record::place(index, head.term), &payload);
            payload = opened.map(Bytes::from).ok_or_else(|| {
                Error::damaged(
                    Table::Log,
                    &run.path,
                    run.offset + to_u64(at),
                    "a record was altered",
                )
            })?;
        }
        records.push(Record { index, term: head.term, payload });
        at += head.size();
    }
    Ok(records)
}
