//! A backup: one thread reads and hashes, and others compress, encrypt and write the new blobs.
//!
//! The order is packs, index, snapshot, so that no file refers to one that is not durable.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::mpsc::sync_channel;
use std::sync::{Mutex, OnceLock};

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

pub(crate) fn run(
    store: &Store,
    dir: &Path,
    substitute: walk::Substitute<'_>,
    about: &Description,
) -> Result<Snapshot, Error> {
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
    let (tree, bytes) = std::thread::scope(|scope| {
        let (queue, mut new) = (queue, BTreeSet::new());
        for _ in 0..WRITERS {
            let started =
                std::thread::Builder::new().name("backup".to_owned()).spawn_scoped(scope, write);
            started.map_err(|why| Error::Files(format!("cannot start a thread: {why}")))?;
        }
        walk::run(store, dir, substitute, &mut |kind, plain| {
            let id = Id::of(plain);
            let mut packs = index.find(kind, id).iter().map(|place| index.pack(*place));
            let is_stored = packs.any(|pack| !pack.is_damaged && !store.is_suspect(pack.id));
            if !is_stored && new.insert((kind, id)) {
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
    // The disk may have been unmounted or emptied meanwhile.
    let stored = index::stored(store)?;
    if let Some(lost) =
        index.packs.iter().find(|it| !it.is_damaged && stored.get(&it.id) != Some(&it.size()))
    {
        return Err(Error::Unavailable(format!(
            "{} has vanished during the backup",
            pack::path(lost.id)
        )));
    }
    if store.ids("keys")?.is_empty() {
        return Err(Error::Unavailable("the repository has vanished during the backup".to_owned()));
    }
    Snapshot::save(store, about, tree, bytes)
}
