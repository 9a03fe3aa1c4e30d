//! Rewrites the segments of an open log with the current key. Appends and syncs wait only while files change
//! their names.

use std::sync::{Arc, Weak};

use swarm_file::vault::{Keys, keys_of};

use super::shared::{Segment, Shared};
use super::sync::SyncHandle;
use super::to_u64;
use crate::store::record::{self, Header};
use crate::store::segment::{self, Found, write_zeroed};
use crate::store::{Error, Table};

/// The name of a rewritten segment until it is durable.
pub(super) const DRAFT: &str = "converted.tmp";

/// Converts a log without keeping it open.
#[derive(Debug)]
pub(in crate::store) struct LogConverter(pub(super) Weak<Shared>);

impl LogConverter {
    /// Afterwards, every file of the log has the current key, durably.
    pub(in crate::store) fn run(&self) -> Result<(), Error> {
        let shared = self.0.upgrade().ok_or(Error::Busy)?;
        let (keys, handle) = (keys_of(&shared.dir), SyncHandle::new(Arc::clone(&shared)));
        let is_stale = |segment: &Segment| !keys.is_current(segment.cipher.label());
        handle.save_high_water()?;
        {
            let (_no_append, mut mark) = (shared.appending(), handle.pause()?);
            // A rewritten segment is durable, so all records before it must be durable too.
            handle.sync_paused(&mut mark)?;
            let end = shared.state().end;
            if is_stale(shared.state().newest()) {
                shared.begin_segment(Some(end))?;
            }
            shared.drop_dead_segments();
        }
        let next = || {
            let state = shared.state();
            state.segments.iter().find(|it| is_stale(it)).map(|it| (it.epoch, it.next()))
        };
        while let Some(stale) = next() {
            let converted =
                rewrite(&shared, &keys, stale).and_then(|new| exchange(&shared, &handle, new));
            shared.disk.remove(&shared.dir.join(DRAFT)).ok();
            // The segment may have been purged or truncated meanwhile.
            if next() == Some(stale) {
                converted?;
            }
        }
        let _no_new_segment = (shared.appending(), handle.pause()?);
        let live = Vec::from_iter(shared.state().segments.iter().map(|it| it.path.clone()));
        segment::keep_only(&*shared.disk, &shared.dir, &live, &shared.fault)
    }
}

/// Copies the records of a closed segment below the index `next` to the draft.
fn rewrite(shared: &Shared, keys: &Keys, (epoch, next): (u64, u64)) -> Result<Segment, Error> {
    let old = Found::read(&*shared.disk, &shared.dir, Table::Log, epoch)?;
    let changed = |at| Error::damaged(Table::Log, &old.path, at, "a record has changed");
    let before = old.header.ok_or_else(|| changed(0))?;
    let (header, cipher) = Header { prev: 0, is_rewritten: true, ..before }.with_keys(keys);
    let (mut bytes, mut offsets, mut prev) = (header.encode().to_vec(), Vec::new(), 0);
    let walk = old.walk(&before, next, |head, payload| {
        offsets.push(u32::try_from(bytes.len()).expect("a segment is far below 4 GiB"));
        let (id, link) = ((head.index, head.term), (head.durable_end, prev));
        prev = record::seal(&mut bytes, (epoch, &cipher, None), id, link, &payload);
    });
    if walk.next < next {
        return Err(changed(to_u64(walk.offset)));
    }
    let (draft, end) = (shared.dir.join(DRAFT), to_u64(bytes.len()));
    let file = shared.disk.create(&draft).map_err(Error::io("create", &draft))?;
    let zeroed = write_zeroed(&*file, 0, bytes, 0, 1).map_err(Error::io("write", &draft))?;
    shared.fault.watch(&draft, file.sync())?;
    let (path, first) = (old.path.clone(), header.first);
    Ok(Segment { path, file, cipher, epoch, first, offsets, end, zeroed, dirty: false })
}

/// Puts the draft in the place of its original, unless the original has changed.
fn exchange(shared: &Shared, handle: &SyncHandle, new: Segment) -> Result<(), Error> {
    let _unchanged = (shared.appending(), handle.pause()?);
    let is_original = |old: &Segment| (old.epoch, old.next()) == (new.epoch, new.next());
    let Some(at) = shared.state().segments.iter().position(is_original) else { return Ok(()) };
    let draft = shared.dir.join(DRAFT);
    shared.disk.replace(&draft, &new.path).map_err(Error::io("rename", &draft))?;
    shared.state().segments[at] = new;
    shared.fault.watch(&shared.dir, shared.disk.sync_dir(&shared.dir))
}
