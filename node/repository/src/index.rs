//! Which pack has which blob.
//!
//! The packs are the truth, and the index files only save reading their headers. A listed pack that is gone does
//! not count, and an unlisted pack does. An interrupted backup therefore resumes, and a lost index is rebuilt.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::crypto::Id;
use crate::error::Error;
use crate::pack::{self, Blob, Kind, Pack, narrow};
use crate::store::Store;

/// The most blobs to which a backup lets a repository grow. Each takes 56 bytes of memory.
pub(crate) const BLOBS_MAX: usize = 4_000_000;
/// The blobs at which an index file is complete.
const FILE_BLOBS: usize = 10_000;
/// The number of small index files at which they are merged.
const SMALL_FILES: usize = 16;

#[derive(Serialize, Deserialize)]
struct File<P> {
    packs: Vec<P>,
}

/// The numbers of a pack in [`Index::packs`], and of a blob in that pack.
pub(crate) type Place = (u32, u32);

#[derive(Default)]
pub(crate) struct Index {
    pub(crate) packs: Vec<Pack>,
    /// All blobs, by kind and id.
    order: Vec<Place>,
    /// The index files with their packs. A file that must be replaced has none.
    files: Vec<(Id, Vec<Id>)>,
}

/// The packs at the target, with their sizes.
pub(crate) fn stored(store: &Store) -> Result<BTreeMap<Id, u64>, Error> {
    Ok(store
        .list("data")?
        .iter()
        .filter_map(|it| Id::parse(it.name.get(3..)?).zip(it.size))
        .collect())
}

impl Index {
    pub(crate) fn load(store: &Store) -> Result<Self, Error> {
        let (mut index, files, mut unlisted) =
            (Self::default(), store.ids("index")?, stored(store)?);
        let (mut count, mut seen) = (0, BTreeSet::new());
        let mut add = |mut pack: Pack, size: u64| {
            count += pack.blobs.len();
            pack.is_damaged |= pack.size() != size;
            pack.blobs.shrink_to_fit();
            index.packs.push(pack);
            let too_large = || Error::Unavailable("its repository has too many chunks".to_owned());
            (count <= 2 * BLOBS_MAX).then_some(()).ok_or_else(too_large)
        };
        for (id, json) in store.load_each("index", &files) {
            let file = serde_json::from_slice::<File<Pack>>(&json?);
            let packs = file.map(|it| it.packs).unwrap_or_default();
            let mut ids = Vec::from_iter(packs.iter().map(|it| it.id));
            for pack in packs {
                let (is_new, expected) = (seen.insert(pack.id), pack.size());
                match unlisted.remove(&pack.id) {
                    Some(size) => add(pack, size)?,
                    None if is_new && store.probe(&pack::path(pack.id), expected)? => {
                        add(pack, expected)?
                    }
                    None => ids.clear(),
                }
            }
            index.files.push((id, ids));
        }
        for (id, size) in unlisted {
            add(Pack::read(store, id, size)?, size)?;
        }
        index.sort();
        Ok(index)
    }

    fn sort(&mut self) {
        let packs = self.packs.iter().zip(0..);
        let mut order = Vec::from_iter(
            packs.flat_map(|(it, at)| (0..narrow(it.blobs.len())).map(move |n| (at, n))),
        );
        order.sort_unstable_by_key(|it| (self.key(*it), self.pack(*it).is_damaged, *it));
        self.order = order;
    }

    pub(crate) fn count(&self) -> usize {
        self.order.len()
    }

    pub(crate) fn pack(&self, place: Place) -> &Pack {
        &self.packs[place.0 as usize]
    }

    pub(crate) fn blob(&self, place: Place) -> &Blob {
        &self.pack(place).blobs[place.1 as usize]
    }

    fn key(&self, place: Place) -> (Kind, &Id) {
        (self.blob(place).kind, &self.blob(place).id)
    }

    /// The copies of a blob. Those in damaged packs come last.
    pub(crate) fn find(&self, kind: Kind, id: Id) -> &[Place] {
        let rest = &self.order[self.order.partition_point(|it| self.key(*it) < (kind, &id))..];
        &rest[..rest.iter().take_while(|it| self.key(**it) == (kind, &id)).count()]
    }

    /// Adds the written packs `new`, and removes the packs `old` once no index file lists them.
    pub(crate) fn replace(
        &mut self,
        store: &Store,
        old: &BTreeSet<Id>,
        new: Vec<Pack>,
    ) -> Result<(), Error> {
        self.packs.retain(|it| !old.contains(&it.id));
        self.packs.extend(new);
        self.sort();
        let remove = || old.iter().try_for_each(|it| store.remove(&pack::path(*it)));
        match self.save(store) {
            Err(Error::Full(_)) if !old.is_empty() => remove().and_then(|()| self.save(store)),
            saved => saved.and_then(|()| remove()),
        }
    }

    /// Makes the index files list each pack once.
    fn save(&mut self, store: &Store) -> Result<(), Error> {
        let packs = self.packs.iter().filter(|it| !it.blobs.is_empty());
        let mut unlisted: BTreeMap<Id, &Pack> = packs.map(|it| (it.id, it)).collect();
        let is_small = |ids: &[Id]| {
            ids.iter().filter_map(|it| unlisted.get(it)).map(|it| it.blobs.len()).sum::<usize>()
                < FILE_BLOBS / 2
        };
        let merges = self.files.iter().filter(|it| is_small(&it.1)).count() >= SMALL_FILES;
        for (_file, ids) in &mut self.files {
            if merges && is_small(ids) || !ids.iter().all(|it| unlisted.contains_key(it)) {
                ids.clear();
            }
        }
        for id in self.files.iter().flat_map(|it| &it.1) {
            unlisted.remove(id);
        }
        while !unlisted.is_empty() {
            let (mut file, mut count) = (File { packs: Vec::new() }, 0);
            while count < FILE_BLOBS
                && let Some((_id, pack)) = unlisted.pop_first()
            {
                count += pack.blobs.len();
                file.packs.push(pack);
            }
            let id = store
                .save("index", &serde_json::to_vec(&file).expect("an index has a JSON form"))?;
            self.files.push((id, file.packs.iter().map(|it| it.id).collect()));
        }
        self.files
            .extract_if(.., |it| it.1.is_empty())
            .try_for_each(|it| store.remove(&format!("index/{}", it.0)))
    }
}
