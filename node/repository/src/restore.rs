//! Walks through the directories of a backup. The walk runs ahead of the writes, while their chunks arrive.

use std::collections::BTreeSet;

use swarm_file::tree::DEPTH_MAX;

use crate::compression::WINDOW_MAX;
use crate::crypto::Id;
use crate::error::Error;
use crate::pack::Kind;
use crate::prefetch::Prefetch;
use crate::reader::Reader;
use crate::snapshot::Snapshot;
use crate::store::Store;
use crate::tree::{Node, TREE_MAX};
use crate::tree_blob::{is_packed, nodes};
use crate::unpack::Unpacker;

/// The limit for a directory and its parents. A backup counts only the earlier entries of the parents, and needs
/// no history for decompression, so its limit would not do.
const ROOM: u64 = 4 * TREE_MAX as u64;

/// A call of the [`Unpacker`].
enum Step {
    Open(Box<Node>),
    Append(Id),
    Close,
}

struct Restore<'scope, 'env> {
    reader: Reader<'env>,
    queue: Prefetch<'scope, 'env, Step>,
    unpacker: Unpacker,
    /// The files with several names that the walk has met, by device and inode.
    linked: BTreeSet<(u64, u64)>,
}

pub(crate) fn run(
    store: &Store,
    snapshot: &Snapshot,
    sub: &str,
    unpacker: Unpacker,
) -> Result<(), Error> {
    let mut reader = Reader::new(store)?;
    let top = reader.find(snapshot, sub)?.and_then(|node| Some((node.subtree?, node)));
    let (tree, top) =
        top.ok_or_else(|| Error::Files(format!("the backup has no directory {sub:?}")))?;
    std::thread::scope(|scope| {
        let queue = Prefetch::new(scope, store)?;
        let mut restore = Restore { reader, queue, unpacker, linked: BTreeSet::new() };
        restore.directory(tree, sub, 0, ROOM)?;
        restore.queue.start();
        while restore.write_batch()? {}
        restore.unpacker.finish(&top)
    })
}

impl Restore<'_, '_> {
    fn directory(&mut self, tree: Id, name: &str, depth: usize, room: u64) -> Result<(), Error> {
        let blob = self.reader.unlocked(Kind::Tree, tree)?;
        // A directory that is not packed is parsed at once.
        let length = blob.len() as u64;
        let memory = length + if is_packed(&blob) { WINDOW_MAX } else { length };
        let Some(room) = room.checked_sub(memory).filter(|_| depth <= DEPTH_MAX) else {
            let why = "the directories are too large or too deeply nested";
            return Err(Error::Files(format!("cannot restore the directory {name:?}: {why}")));
        };

        for node in nodes(&blob)? {
            let mut node = node?;
            self.queue.charge(node.text_bytes());
            let subtree =
                (node.kind == "dir").then(|| (node.subtree.unwrap_or_default(), node.name.clone()));
            let needs_content = node.kind == "file"
                && (node.links <= 1 || self.linked.insert((node.device_id, node.inode)));
            let content = node.content.take().filter(|_| needs_content);
            self.push(Step::Open(Box::new(node)))?;
            if let Some((subtree, name)) = subtree {
                self.directory(subtree, &name, depth + 1, room)?;
            }
            content.into_iter().flatten().try_for_each(|id| self.chunk(id))?;
            self.push(Step::Close)?;
        }
        Ok(())
    }

    fn chunk(&mut self, id: Id) -> Result<(), Error> {
        let index = &self.reader.index;
        if !self.unpacker.is_hole(id)
            && let Some(&place) = index.find(Kind::Data, id).first()
        {
            self.queue.want(index.pack(place).id, *index.blob(place));
        }
        self.push(Step::Append(id))
    }

    fn push(&mut self, step: Step) -> Result<(), Error> {
        self.queue.push(step);
        while self.queue.is_full() {
            self.write_batch()?;
        }
        Ok(())
    }

    /// Takes the oldest steps. Returns whether there were any.
    fn write_batch(&mut self) -> Result<bool, Error> {
        let Some(steps) = self.queue.pop(|id| self.unpacker.is_hole(id)) else { return Ok(false) };
        for step in steps {
            self.reader.store.control.check()?;
            match step {
                Step::Open(node) => self.unpacker.open(*node)?,
                Step::Append(id) => self.unpacker.append(id, || match self.queue.chunk(id) {
                    Some(chunk) => Ok(chunk.into()),
                    None => Ok(self.reader.unlocked(Kind::Data, id)?.into()),
                })?,
                Step::Close => self.unpacker.close()?,
            }
        }
        Ok(true)
    }
}
