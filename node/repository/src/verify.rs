//! Reads one backup completely, without writing to the repository or to the disk.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use crate::error::Error;
use crate::pack::Kind;
use crate::reader::Reader;
use crate::snapshot::Snapshot;
use crate::store::Store;
use crate::tree_blob::nodes;

/// What an entry takes on a disk besides its content, at most.
const BLOCK: u64 = 4096;

/// Returns the disk space that a restore of the directory `sub` takes.
pub(crate) fn run(store: &Store, snapshot: &Snapshot, sub: &str) -> Result<u64, Error> {
    let mut reader = Reader::new(store)?;
    let top = reader.find(snapshot, sub)?.and_then(|it| it.subtree);
    let top = top.ok_or_else(|| Error::Files(format!("the backup has no directory {sub:?}")))?;
    let (mut trees, mut sizes, mut linked, mut bytes) =
        (vec![top], BTreeMap::new(), BTreeSet::new(), 0);
    while let Some(tree) = trees.pop() {
        let blob = reader.unlocked(Kind::Tree, tree)?;
        for node in nodes(&blob)? {
            let node = node?;
            trees.extend(node.subtree);
            if node.links > 1 && !linked.insert((node.device_id, node.inode)) {
                continue;
            }
            let mut size = 0_u64;
            for id in node.content.into_iter().flatten() {
                size += match sizes.entry(id) {
                    Entry::Occupied(known) => *known.get(),
                    Entry::Vacant(new) => {
                        let chunk = reader.unlocked(Kind::Data, id)?;
                        // Zeros become a hole.
                        *new.insert(if chunk.iter().all(|it| *it == 0) {
                            0
                        } else {
                            chunk.len() as u64
                        })
                    }
                };
            }
            bytes += size.max(1).next_multiple_of(BLOCK);
        }
    }
    Ok(bytes)
}
