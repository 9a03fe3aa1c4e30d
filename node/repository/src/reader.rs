//! Reads and verifies blobs. Neighbours in a pack share one request.

use crate::compression::WINDOW_MAX;
use crate::crypto::Id;
use crate::error::{Error, intact};
use crate::index::{Index, Place};
use crate::pack::{self, Kind};
use crate::snapshot::Snapshot;
use crate::store::Store;
use crate::tree::{Node, TREE_MAX, unquote};
use crate::tree_blob::{JSON_MAX, nodes};

/// Packs are read in parts of this size, and this many parts stay in memory.
const PART: usize = 512 << 10;
const PARTS: usize = 24;

pub(crate) struct Reader<'a> {
    pub(crate) store: &'a Store,
    pub(crate) index: Index,
    /// Parts by their pack and number. The last one was used last.
    cache: Vec<((Id, usize), Vec<u8>)>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(store: &'a Store) -> Result<Self, Error> {
        Ok(Self { store, index: Index::load(store)?, cache: Vec::new() })
    }

    /// The part `number` of a pack. It is empty beyond the end, and if the pack is gone.
    pub(crate) fn part(&mut self, pack: Id, number: usize) -> Result<&[u8], Error> {
        let bytes = match self.cache.iter().position(|it| it.0 == (pack, number)) {
            Some(at) => self.cache.remove(at).1,
            None => intact(self.store.read(&pack::path(pack), number as u64 * PART as u64, PART))?
                .unwrap_or_default(),
        };
        self.cache.drain(..self.cache.len().saturating_sub(PARTS - 1));
        self.cache.push(((pack, number), bytes));
        Ok(&self.cache[self.cache.len() - 1].1)
    }

    /// The content of one copy of a blob; `None` if two readings show damage.
    pub(crate) fn copy(&mut self, place: Place) -> Result<Option<Vec<u8>>, Error> {
        self.store.control.check()?;
        let (pack, blob) = (self.index.pack(place).id, *self.index.blob(place));
        let (offset, length) = (blob.offset as usize, blob.length as usize);
        let most = if blob.kind == Kind::Tree { JSON_MAX } else { TREE_MAX + PART };
        // A larger blob of restic's is not damaged, and must not be removed as such.
        if length > TREE_MAX + PART || blob.uncompressed_length as usize > most {
            return Err(Error::Files(
                "a backup has a directory with too many files: use restic".to_owned(),
            ));
        }
        for _ in 0..2 {
            let mut sealed = Vec::with_capacity(length);
            while sealed.len() < length {
                let at = offset.saturating_add(sealed.len());
                let Some(rest @ [_, ..]) = self.part(pack, at / PART)?.get(at % PART..) else {
                    break;
                };
                sealed.extend_from_slice(&rest[..rest.len().min(length - sealed.len())]);
            }
            if let Some(plain) = blob.open(&self.store.key, &sealed, WINDOW_MAX) {
                return Ok(Some(plain));
            }
            self.cache.retain(|it| it.0.0 != pack);
        }
        Ok(None)
    }

    /// The first intact copy of a blob.
    pub(crate) fn blob(&mut self, kind: Kind, id: Id) -> Result<(Place, Vec<u8>), Error> {
        let (mut why, places) =
            (format!("the chunk {id} is missing"), self.index.find(kind, id).to_vec());
        for place in places {
            match self.copy(place)? {
                Some(plain) => return Ok((place, plain)),
                None => why = format!("{} has changed", pack::path(self.index.pack(place).id)),
            }
        }
        Err(Error::Damaged(why))
    }

    /// A blob, for a caller without a lock: a prune may have moved it.
    pub(crate) fn unlocked(&mut self, kind: Kind, id: Id) -> Result<Vec<u8>, Error> {
        if let Some((_place, plain)) = intact(self.blob(kind, id))? {
            return Ok(plain);
        }
        *self = Self::new(self.store)?;
        Ok(self.blob(kind, id)?.1)
    }

    /// The entry `path` of the saved directory.
    pub(crate) fn find(&mut self, snapshot: &Snapshot, path: &str) -> Result<Option<Node>, Error> {
        let top = || Node { subtree: Some(snapshot.tree), ..Node::default() };
        // `restic backup .` names the directory, but puts its entries at the top.
        let saved = self.descend(top(), &snapshot.path)?.unwrap_or_else(top);
        self.descend(saved, path)
    }

    fn descend(&mut self, mut node: Node, path: &str) -> Result<Option<Node>, Error> {
        for name in path.split('/').filter(|it| !it.is_empty()) {
            let Some(tree) = node.subtree else { return Ok(None) };
            let is_it = |it: &Node| unquote(&it.name).is_some_and(|it| it == name.as_bytes());
            let blob = self.unlocked(Kind::Tree, tree)?;
            let found = nodes(&blob)?.find(|it| it.as_ref().ok().is_none_or(is_it));
            let Some(found) = found else { return Ok(None) };
            node = found?;
        }
        Ok(Some(node))
    }
}
