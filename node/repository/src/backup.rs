//! A backup: one thread reads and hashes, and others compress, encrypt and write the new blobs.
//!
//! The order is packs, index, snapshot, so that no file refers to one that is not durable.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::mpsc::sync_channel;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use crate::content::Sink;
use crate::control::locked;
use crate::crypto::Id;
use crate::error::Error;
use crate::index::{self, BLOBS_MAX, Index};
use crate::pack::{self, Kind, Packer};
use crate::snapshot::{Description, Snapshot};
use crate::store::Store;
use crate::walk;

const WRITERS: usize = 3;
/// The blobs that wait for a writer.
const QUEUE: usize = 8;
/// A larger blob is written at once, so that the queue stays small.
const QUEUED_MAX: usize = 2 << 20;
/// The pauses before the target is asked again for files that it has not listed.
const LISTING_PAUSES_MS: [u64; 3] = [1000, 4000, 10_000];

pub(crate) fn run(
    store: &Store,
    dir: &Path,
    substitute: walk::Substitute<'_>,
    about: &Description,
) -> Result<Snapshot, Error> {
    let mut top = Default::default();
    write(store, &mut |_index, sink| {
        walk::run(store, dir, substitute, None, sink).map(|it| top = it)
    })?;
    let (tree, bytes) = top;
    Snapshot::save(store, about, tree, bytes)
}

/// Whether the repository has an intact copy of a blob.
pub(crate) fn is_stored(store: &Store, index: &Index, kind: Kind, id: Id) -> bool {
    let mut packs = index.find(kind, id).iter().map(|place| index.pack(*place));
    packs.any(|pack| !pack.is_damaged && !store.is_suspect(pack.id))
}

/// Gives blobs to a sink.
type Source<'a> = &'a mut dyn FnMut(&Index, Sink<'_>) -> Result<(), Error>;

/// Makes the blobs of `source` durable. Returns the new index.
pub(crate) fn write(store: &Store, source: Source<'_>) -> Result<Index, Error> {
    let (mut index, packer, failure) = (Index::load(store)?, Packer::new(store), OnceLock::new());
    let (queue, queued) = sync_channel::<(Kind, Id, Vec<u8>)>(QUEUE);
    let queued = Mutex::new(queued);
    let write = || {
        for (kind, id, plain) in std::iter::from_fn(|| locked(&queued).recv().ok()) {
            if failure.get().is_none()
                && let Err(error) = packer.add(kind, id, &plain)
            {
                failure.set(error).ok();
            }
        }
    };
    let check = || failure.get().cloned().map_or(Ok(()), Err);
    std::thread::scope(|scope| {
        let (queue, mut new) = (queue, BTreeSet::new());
        for _ in 0..WRITERS {
            let started =
                std::thread::Builder::new().name("backup".to_owned()).spawn_scoped(scope, write);
            started.map_err(|why| Error::Files(format!("cannot start a thread: {why}")))?;
        }
        source(&index, &mut |kind, plain| {
            let id = kind.id(plain)?;
            if !is_stored(store, &index, kind, id) && new.insert((kind, id)) {
                if index.count() + new.len() > BLOBS_MAX {
                    return Err(Error::Full(format!(
                        "a repository holds at most {BLOBS_MAX} chunks"
                    )));
                } else if plain.len() > QUEUED_MAX {
                    packer.add(kind, id, plain)?;
                } else {
                    queue
                        .send((kind, id, plain.to_vec()))
                        .expect("the receiver outlives the scope");
                }
            }
            check().map(|()| id)
        })
    })?;
    check()?;
    index.replace(store, &BTreeSet::new(), packer.finish()?)?;
    // The disk may have been unmounted or emptied meanwhile. One short listing does not show that.
    let mut pauses = LISTING_PAUSES_MS.into_iter();
    while let Some(lost) = unlisted(store, &index)? {
        let vanished = || Error::Unavailable(format!("{lost} has vanished during the backup"));
        store.control.back_off(Duration::from_millis(pauses.next().ok_or_else(vanished)?))?;
    }
    Ok(index)
}

/// Names something that a backup needs, and that the target does not list.
fn unlisted(store: &Store, index: &Index) -> Result<Option<String>, Error> {
    let stored = index::stored(store)?;
    let lost =
        index.packs.iter().find(|it| !it.is_damaged && stored.get(&it.id) != Some(&it.size()));
    match lost {
        Some(lost) => Ok(Some(pack::path(lost.id))),
        None => Ok(store.ids("keys")?.is_empty().then(|| "the repository".to_owned())),
    }
}
