//! What the passes of a draft remember of the files.

use std::collections::BTreeMap;

use serde_json::Value;
use swarm_volumes::{Changes, Hasher, Stamp};
use tokio::time::Instant;

use crate::content::Chunk;
use crate::crypto::Id;
use crate::pack::Kind;

/// The most files that a draft remembers, with about 200 bytes each. Each pass reads the others anew.
const SEEN_MAX: usize = 1 << 20;
/// Larger attributes are not remembered.
const ATTRIBUTES_MAX: usize = 512;

/// What a pass has found in a file.
#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) stamp: Option<Stamp>,
    pub(crate) chunks: Vec<Chunk>,
    pub(crate) attributes: Vec<Value>,
}

/// What one pass shares with the others.
pub(crate) struct Round<'a> {
    pub(crate) changes: Changes,
    pub(crate) deadline: Option<Instant>,
    pub(crate) hasher: &'a Hasher,
    pub(crate) seen: &'a mut BTreeMap<(u64, u64), Seen>,
    pub(crate) needed: &'a mut Vec<(Kind, Id)>,
}

impl Round<'_> {
    pub(crate) fn remember(&mut self, key: (u64, u64), mut seen: Seen) {
        // Holes and equal files repeat their chunks.
        if self.needed.len() + seen.chunks.len() > self.needed.capacity() {
            self.needed.sort_unstable();
            self.needed.dedup();
            self.needed.reserve(self.needed.len());
        }
        self.needed.extend(seen.chunks.iter().map(|it| (Kind::Data, it.id)));
        if seen.attributes.iter().map(|it| it.to_string().len()).sum::<usize>() > ATTRIBUTES_MAX {
            (seen.stamp, seen.attributes) = (None, Vec::new());
        }
        if self.seen.len() < SEEN_MAX {
            self.seen.insert(key, seen);
        }
    }
}
