//! A backup of one instant, without a local copy of the files.
//!
//! The first pass sends the files while programs write. Later passes put the chunks that have changed since into
//! a local spool, so the last one, for which the programs rest, never waits for the target.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use swarm_file::DiskReserve;
use swarm_volumes::{Changes, Hasher, Pass};
use tokio::time::Instant;

use crate::content::Sink;
use crate::crypto::Id;
use crate::error::Error;
use crate::index::Index;
use crate::pack::Kind;
use crate::round::{Round, Seen};
use crate::snapshot::{Description, Snapshot};
use crate::store::Store;
use crate::{backup, walk};

/// A draft of this age waits longer for a target that fails.
const LONG: Duration = Duration::from_secs(30);

struct Files {
    dir: PathBuf,
    hasher: Hasher,
    /// By device and inode.
    seen: BTreeMap<(u64, u64), Seen>,
    /// The blobs that the last pass refers to.
    needed: Vec<(Kind, Id)>,
}

impl Files {
    fn walk<'a>(
        &'a mut self,
        store: &'a Store,
        pass: Pass,
        deadline: Option<Instant>,
        sink: Sink<'a>,
    ) -> Result<(Id, u64), Error> {
        let Self { dir, hasher, seen, needed } = self;
        let changes = Changes::begin(dir, pass).map_err(|why| Error::Files(why.to_string()))?;
        needed.clear();
        walk::run(store, dir, None, Some(Round { changes, deadline, hasher, seen, needed }), sink)
    }
}

/// The blobs that wait for the target.
struct Spool {
    file: File,
    reserve: DiskReserve,
    /// Offsets and lengths.
    blobs: BTreeMap<(Kind, Id), (u64, usize)>,
}

impl Spool {
    fn put(&mut self, key: (Kind, Id), plain: &[u8]) -> std::io::Result<()> {
        if !self.blobs.contains_key(&key) {
            let offset = self.reserve.written();
            self.reserve.take(&self.file, plain.len() as u64)?;
            self.file.write_all_at(plain, offset)?;
            self.blobs.insert(key, (offset, plain.len()));
        }
        Ok(())
    }
}

fn spool_failed(why: &dyn fmt::Display) -> Error {
    Error::Files(format!("cannot keep the changes during the backup on the node's disk: {why}"))
}

/// A backup that is under way. It holds no lock, and leaves only unused chunks if it is dropped.
pub struct Draft {
    files: Files,
    index: Index,
    spool: Spool,
    /// The top tree and the size of the files, if the last pass was [`Pass::Still`].
    top: Option<(Id, u64)>,
    began: Instant,
}

impl fmt::Debug for Draft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Draft")
    }
}

impl Draft {
    pub(crate) fn begin(
        store: &Store,
        dir: &Path,
        file: File,
        reserve: DiskReserve,
    ) -> Result<Self, Error> {
        let (began, (seen, needed, blobs)) = (Instant::now(), Default::default());
        let mut files = Files { dir: dir.to_owned(), hasher: Hasher::random(), seen, needed };
        let index = backup::write(store, &mut |_index, sink| {
            files.walk(store, Pass::Live, None, sink).map(drop)
        })?;
        Ok(Self { files, index, spool: Spool { file, reserve, blobs }, top: None, began })
    }

    pub(crate) fn refresh(
        &mut self,
        store: &Store,
        pass: Pass,
        deadline: Option<Instant>,
    ) -> Result<(), Error> {
        self.top = None;
        let top = self.files.walk(store, pass, deadline, &mut |kind, plain| {
            let id = kind.id(plain)?;
            if !backup::is_stored(store, &self.index, kind, id) {
                self.spool.put((kind, id), plain).map_err(|why| spool_failed(&why))?;
            }
            Ok(id)
        })?;
        self.top = (pass != Pass::Live).then_some(top);
        Ok(())
    }

    pub(crate) fn finish(self, store: &Store, about: &Description) -> Result<Snapshot, Error> {
        let Self { files: Files { needed, seen, .. }, index, spool, top, began } = self;
        if began.elapsed() > LONG {
            store.note_long();
        }
        drop((seen, index));
        let (tree, bytes) =
            top.ok_or_else(|| Error::Files("the files were not read at rest".to_owned()))?;
        backup::write(store, &mut |index, sink| {
            let missing =
                needed.iter().filter(|(kind, id)| !backup::is_stored(store, index, *kind, *id));
            let places = missing.map(|key| Some((*spool.blobs.get(key)?, *key)));
            // Another program may have pruned the repository since the first pass.
            let vanished =
                || Error::Unavailable("chunks have vanished during the backup".to_owned());
            let places: BTreeMap<_, _> = places.collect::<Option<_>>().ok_or_else(vanished)?;
            for ((offset, length), (kind, id)) in places {
                let mut plain = vec![0; length];
                spool.file.read_exact_at(&mut plain, offset).map_err(|why| spool_failed(&why))?;
                if sink(kind, &plain)? != id {
                    return Err(spool_failed(&"the disk returns other data"));
                }
            }
            Ok(())
        })?;
        Snapshot::save(store, about, tree, bytes)
    }
}
