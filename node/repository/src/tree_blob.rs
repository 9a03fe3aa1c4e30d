//! Writes and reads the blob of a directory.
//!
//! The format has one blob for a directory of any size. In memory, a large one therefore stays *packed*: it has
//! the frames of Zstandard in place of its JSON. The first bytes tell the two forms apart.

use std::fmt::Display;
use std::io::{self, BufReader, Read as _};

use ring::digest::{Context, SHA256};
use serde::Deserialize as _;

use crate::compression::Frames;
use crate::crypto::Id;
use crate::error::Error;
use crate::store::Store;
use crate::tree::{Node, TREE_MAX, Tree};

/// The most bytes in the JSON of a directory.
pub(crate) const JSON_MAX: usize = 1 << 30;
/// A reader leaves a directory with more JSON packed.
pub(crate) const EXPANDED_MAX: usize = 16 << 20;
/// A writer starts to pack only when so little room is left, because the tasks may be frozen meanwhile.
const ROOM_MIN: usize = 8 << 20;
/// The least JSON that is packed at once. A short piece might not shrink.
const PIECE: usize = 1 << 20;
const START: &[u8] = br#"{"nodes":["#;

pub(crate) fn is_packed(tree: &[u8]) -> bool {
    tree.starts_with(&[0x28, 0xb5, 0x2f, 0xfd])
}

/// The id and the length of the JSON in a packed directory.
pub(crate) fn measure(packed: &[u8]) -> Option<(Id, usize)> {
    let (mut json, mut buffer) = (Frames::new(packed)?, vec![0_u8; PIECE]);
    let (mut hash, mut length) = (Context::new(&SHA256), 0);
    while length <= JSON_MAX {
        let count = json.read(&mut buffer).ok()?;
        if count == 0 {
            return Some((Id(hash.finish().as_ref().try_into().ok()?), length));
        }
        hash.update(&buffer[..count]);
        length += count;
    }
    None
}

/// Collects the entries of a directory. The methods return `None` if there are too many.
pub(crate) struct TreeWriter<'a> {
    store: &'a Store,
    packed: Vec<u8>,
    /// What follows the content of `packed`.
    json: Vec<u8>,
}

impl<'a> TreeWriter<'a> {
    pub(crate) fn new(store: &'a Store) -> Self {
        Self { store, packed: Vec::new(), json: START.to_vec() }
    }

    pub(crate) fn memory(&self) -> usize {
        self.packed.len() + self.json.len()
    }

    /// Adds the JSON of an entry. `room` is the memory that the directory may take.
    pub(crate) fn push(&mut self, node: &[u8], room: usize) -> Option<()> {
        if self.json.len() > START.len() {
            self.json.push(b',');
        }
        self.json.extend_from_slice(node);
        let packs = !self.packed.is_empty() || self.memory() + ROOM_MIN > room;
        if packs && self.json.len() >= 2 * PIECE {
            let end = (self.json.len() / PIECE - 1) * PIECE;
            for piece in self.json[..end].chunks(PIECE) {
                self.packed.extend(self.store.compress(piece, true)?);
            }
            self.json = self.json[end..].to_vec();
        }
        Some(())
    }

    pub(crate) fn finish(mut self) -> Option<Vec<u8>> {
        self.json.extend_from_slice(b"]}\n");
        if self.packed.is_empty() {
            return Some(self.json);
        }
        self.packed.extend(self.store.compress(&self.json, true)?);
        Some(self.packed)
    }
}

type Nodes<'a> = Box<dyn Iterator<Item = Result<Node, Error>> + 'a>;

fn invalid(why: impl Display) -> Error {
    Error::Damaged(format!("a directory is invalid: {why}"))
}

/// The entries of a directory in either form. The caller stops at the first error.
pub(crate) fn nodes(tree: &[u8]) -> Result<Nodes<'_>, Error> {
    if !is_packed(tree) {
        let nodes = serde_json::from_slice::<Tree>(tree).map_err(invalid)?.nodes;
        return Ok(Box::new(nodes.unwrap_or_default().into_iter().map(Ok::<Node, Error>)));
    }
    let frames = Frames::new(tree).ok_or_else(|| invalid("it cannot be expanded"))?;
    let (mut json, mut before) = (BufReader::new(frames), START);
    Ok(Box::new(std::iter::from_fn(move || {
        let node = next_node(&mut json, before);
        before = b",".as_slice();
        node.map_err(invalid).transpose()
    })))
}

/// Reads the text `before` and an entry, or the end of the list. Like restic, the writer puts no spaces there.
fn next_node(json: &mut BufReader<Frames<'_>>, before: &[u8]) -> io::Result<Option<Node>> {
    let mut found = vec![0_u8; before.len()];
    json.read_exact(&mut found)?;
    if found == b"]" {
        return Ok(None);
    } else if found != before {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut entry = serde_json::Deserializer::from_reader(json.take(2 * TREE_MAX as u64));
    Ok(Some(Node::deserialize(&mut entry)?))
}
