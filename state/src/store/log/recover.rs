//! Reads the log after a restart, and determines whether the log ends cleanly.
//!
//! The log consists of files called segments. If a new segment starts at index N, all records from index N on in
//! older segments are invalid. Creating one new file is therefore enough to truncate the log. If the records end
//! too early, there are three possible causes: an incomplete write, damage, or an old copy. An incomplete write
//! whose sync never finished is cut off with a warning; damage and old copies are refused. Three kinds of evidence
//! distinguish the causes:
//!
//! - The high-water mark is the stored position of the newest record that is known to be durable.
//! - Each record states how much of the log was durable when the record was written.
//! - An incomplete write leaves zeros.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::cache::Cache;
use super::convert::DRAFT;
use super::digest::Digests;
use super::shared::{self, MAGIC, Mark, Segment, Shared, State};
use super::{LogOptions, Record, to_u64};
use crate::store::disk::{Disk, Room};
use crate::store::meta::MetaTable;
use crate::store::record::{HEADER, Header};
use crate::store::segment::{self, End, Found};
use crate::store::{DiskFault, Error, Position, Table};

/// The files of a log, classified.
struct Files {
    /// The segments that have valid records, in order. Each segment is paired with the first index that a newer
    /// segment invalidates.
    live: Vec<(Header, u64)>,
    /// Files in which every record is outdated or purged.
    dead: Vec<u64>,
    /// Files whose header was not written completely.
    unfinished: Vec<u64>,
    next_epoch: u64,
}

fn sort(disk: &dyn Disk, dir: &Path, start: u64) -> Result<Files, Error> {
    let epochs = segment::epochs(disk, dir, Table::Log)?;
    let next_epoch = epochs.last().map_or(1, |last| last + 1);
    let mut files =
        Files { live: Vec::new(), dead: Vec::new(), unfinished: Vec::new(), next_epoch };
    let (keys, mut limit) = (segment::keys(dir, Table::Log), u64::MAX);
    for &epoch in epochs.iter().rev() {
        let header = segment::read_header(disk, dir, Table::Log, epoch)?;
        // All keys are checked first, so that a foreign file does not pass for damage of its neighbour.
        if let Some(Err(source)) = header.map(|it| keys.cipher(it.label, &[])) {
            return Err(Error::Locked { path: dir.join(segment::name(epoch)), source });
        }
        match header {
            None => files.unfinished.push(epoch),
            Some(header) if header.first >= limit || limit <= start => files.dead.push(epoch),
            Some(header) => {
                files.live.push((header, limit));
                limit = header.first;
            }
        }
    }
    files.live.reverse();
    Ok(files)
}

/// The data that is collected from all live segments.
struct Recovery<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    start: u64,
    mark: Option<Position>,
    term_at_mark: Option<u64>,
    segments: VecDeque<Segment>,
    cache: Cache,
    digests: Digests,
    last: Option<Position>,
    prev: u32,
    next: u64,
    /// The reason, if the valid records end before the end of the files.
    cut: Option<&'static str>,
}

impl Recovery<'_> {
    fn read(&self, epoch: u64) -> Result<Found, Error> {
        Found::read(self.disk, self.dir, Table::Log, epoch)
    }

    fn path(&self, epoch: u64) -> std::path::PathBuf {
        self.dir.join(segment::name(epoch))
    }

    fn walk_all(&mut self, files: &Files) -> Result<(), Error> {
        for (at, &(header, limit)) in files.live.iter().enumerate() {
            let missing =
                if at == 0 { header.first > self.start } else { header.first != self.next };
            if missing {
                let what = format!("the segment with record {} is missing", self.next);
                return Err(Error::damaged(Table::Log, &self.path(header.epoch), 0, what));
            }
            let is_linked = at > 0 && !header.is_rewritten && !files.live[at - 1].0.is_rewritten;
            if header.first > self.start && is_linked && header.prev != self.prev {
                let what = "it does not continue the segment before it";
                return Err(Error::damaged(Table::Log, &self.path(header.epoch), 0, what));
            }
            let found = self.read(header.epoch)?;
            let end = self.walk(&found, &header, limit)?;
            let early = self.next < limit;
            let is_last = at + 1 == files.live.len();
            if early {
                self.judge_end(&found, end, files, at)?;
                if !is_last || self.cut.is_some() {
                    self.cut.get_or_insert("an incomplete segment");
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Adds the records of a segment, and returns the offset at which they end. If they end in an incomplete
    /// write, stores the reason in `cut`.
    fn walk(&mut self, found: &Found, header: &Header, limit: u64) -> Result<u64, Error> {
        let (start, mark) = (self.start, self.mark);
        let (cache, digests) = (&mut self.cache, &mut self.digests);
        let mut term_at_mark = None;
        let walk = found.walk(header, limit, |head, payload| {
            if mark.is_some_and(|mark| mark.index == head.index) {
                term_at_mark = Some(head.term);
            }
            if head.index >= start {
                digests.push(Position { index: head.index, term: head.term }, &payload);
                let payload = Bytes::from(payload);
                cache.push(Record { index: head.index, term: head.term, payload });
            }
        });
        let end = to_u64(walk.offset);
        match walk.end {
            End::Damaged(what) => return Err(Error::damaged(Table::Log, &found.path, end, what)),
            End::Torn(what) => self.cut = Some(what),
            End::Clean => {}
        }
        if let (Some(old), Some(first)) = (self.last, walk.offsets.first())
            && let Some(head) = crate::store::record::decode_head(
                found.bytes.get(usize::try_from(*first).unwrap_or(usize::MAX)..).unwrap_or(&[]),
                found.epoch,
            )
            && head.term < old.term
        {
            return Err(Error::damaged(
                Table::Log,
                &found.path,
                (*first).into(),
                "the term decreases",
            ));
        }
        self.term_at_mark = self.term_at_mark.or(term_at_mark);
        let last = walk.last.map(|head| Position { index: head.index, term: head.term });
        (self.last, self.prev, self.next) = (last.or(self.last), walk.prev, walk.next);
        self.segments.push_back(Segment {
            path: found.path.clone(),
            file: found.file.clone(),
            cipher: found.cipher.clone(),
            epoch: found.epoch,
            first: header.first,
            offsets: walk.offsets,
            end,
            zeroed: to_u64(found.bytes.len()),
            dirty: false,
        });
        self.rewrite_unsure(found)?;
        Ok(end)
    }

    /// Rewrites records that are not known to be durable. This is necessary because, after a failed sync and a
    /// restart, the kernel may return cached bytes that it will never write to disk.
    fn rewrite_unsure(&self, found: &Found) -> Result<(), Error> {
        let segment = self.segments.back().expect("`walk` has added the segment");
        let sure = self.mark.map_or(0, |mark| mark.index + 1);
        if segment.next() > sure || segment.first >= sure {
            let from = segment.offset(sure.max(segment.first));
            let range = |offset| usize::try_from(offset).unwrap_or(usize::MAX);
            let tail = found.bytes.get(range(from)..range(segment.end)).unwrap_or_default();
            let head = found.bytes.get(..HEADER).unwrap_or_default();
            let file = &found.file;
            file.write_at(0, head).map_err(Error::io("write", &found.path))?;
            file.write_at(from, tail).map_err(Error::io("write", &found.path))?;
            file.sync().map_err(Error::io("sync", &found.path))?;
        }
        Ok(())
    }

    /// Returns an error if there is any evidence that the first missing record had been durable.
    fn judge_end(&self, found: &Found, end: u64, files: &Files, at: usize) -> Result<(), Error> {
        let after = usize::try_from(end).unwrap_or(usize::MAX);
        let mut known = found.evidence(after);
        let later = files.live[at + 1..].iter().map(|(header, _)| header.epoch);
        for epoch in later.chain(files.unfinished.iter().copied()) {
            known = known.max(self.read(epoch)?.evidence(HEADER));
        }
        if known > self.next && self.next >= self.start {
            let what = format!("record {} was durable and is no longer valid", self.next);
            return Err(Error::damaged(Table::Log, &found.path, end, what));
        }
        let Some(mark) = self.mark.filter(|mark| mark.index >= self.start) else { return Ok(()) };
        match self.cut {
            Some(what) if mark.index >= self.next => {
                Err(Error::damaged(Table::Log, &found.path, end, what))
            }
            _ => Ok(()),
        }
    }

    /// Compares the end of the log with the high-water mark.
    fn check_mark(&self) -> Result<(), Error> {
        let Some(mark) = self.mark.filter(|mark| mark.index >= self.start) else { return Ok(()) };
        let found = match self.term_at_mark {
            Some(term) if term == mark.term => return Ok(()),
            Some(term) => format!("record {}", Position { index: mark.index, term }),
            None => {
                self.last.map_or_else(|| "no record".to_owned(), |last| format!("record {last}"))
            }
        };
        let expected = format!("record {mark}");
        Err(Error::RolledBack { table: Table::Log, file: self.dir.to_owned(), expected, found })
    }
}

/// Opens the log in `dir`, or creates it.
pub(super) fn open(
    disk: Arc<dyn Disk>,
    dir: &Path,
    meta: MetaTable,
    options: LogOptions,
) -> Result<Shared, Error> {
    disk.create_dir(dir).map_err(Error::io("make", dir))?;
    // One spare is for the next segment, and one for a truncation or a restart before the old segment is purged.
    disk.reserve(dir, Room { file_bytes: options.segment_bytes + options.zero_step, spares: 2 });
    let (purged, mark) = (meta.last_purged()?, meta.high_water()?);
    let start = purged.map_or(0, |purged| purged.index + 1);
    let fault = meta.fault().clone();
    let files = sort(&*disk, dir, start)?;
    let mut found = Recovery {
        disk: &*disk,
        dir,
        start,
        mark,
        term_at_mark: None,
        segments: VecDeque::new(),
        cache: Cache::new(options.cache_bytes),
        digests: Digests::new(purged),
        last: None,
        prev: 0,
        next: start,
        cut: None,
    };
    found.walk_all(&files)?;
    found.check_mark()?;
    // An interrupted conversion may have left its draft.
    disk.remove(&dir.join(DRAFT)).ok();
    finish(&mut found, &files, options)?;
    let Recovery { segments, mut cache, digests, last, prev, next: end, .. } = found;
    cache.forget(start);
    let dir_dirty = false;
    let state = State { segments, cache, digests, start, end, purged, last, prev, dir_dirty };
    Ok(Shared {
        disk,
        dir: dir.to_owned(),
        meta,
        options,
        fault,
        appending: Mutex::new(()),
        syncing: Mutex::new(Mark { at: mark, durable: true }),
        state: Mutex::new(state),
        durable_end: AtomicU64::new(end),
        written: AtomicU64::new(0),
    })
}

/// Starts a new segment if the last segment cannot be continued, and removes outdated files.
fn finish(found: &mut Recovery<'_>, files: &Files, options: LogOptions) -> Result<(), Error> {
    let (disk, dir) = (found.disk, found.dir);
    if found.next < found.start {
        (found.next, found.prev, found.last, found.cut) = (found.start, 0, None, Some("purged"));
    } else if let Some(what) = found.cut {
        let next = found.next;
        tracing::warn!(dir = %dir.display(), next, what, "un-synced end of the log cut off");
    }
    let kept: Vec<u64> = found.segments.iter().map(|segment| segment.epoch).collect();
    if found.cut.is_some() || found.segments.is_empty() {
        let (first, prev) = (found.next, found.prev);
        let epoch = files.next_epoch;
        let header = Header::new(MAGIC, epoch, first, first, prev);
        let mut segment =
            shared::make(disk, dir, header, options.zero_step, &DiskFault::default())?;
        segment.file.sync().map_err(Error::io("sync", &segment.path))?;
        segment.dirty = false;
        found.segments.push_back(segment);
    }
    disk.sync_dir(dir).map_err(Error::io("sync", dir))?;
    let live = files.live.iter().map(|(header, _)| header.epoch);
    let useless = live.filter(|epoch| !kept.contains(epoch));
    let useless = useless.chain(files.dead.iter().copied()).chain(files.unfinished.iter().copied());
    for epoch in useless {
        let path = dir.join(segment::name(epoch));
        disk.remove(&path).map_err(Error::io("remove", &path))?;
    }
    Ok(())
}
