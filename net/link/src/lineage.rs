//! The history of a hub's key: the first key, and then each successor with the signature of its predecessor.
//!
//! A site follows the lineage from the key that it has pinned, and never goes back. An empty one has no successor.

use swarm_model::public_key::PublicKey;

use crate::key::{ClusterKey, verify};

const KEY: usize = 32;
const ENTRY: usize = KEY + 64;
const PURPOSE: &str = "successor";
const SUCCESSORS_MAX: usize = 256;
pub(crate) const BYTES_MAX: usize = KEY + ENTRY * SUCCESSORS_MAX;

/// The lineage after `new` has replaced `old`; `None` if it would be too long.
pub fn extend(lineage: &[u8], old: &ClusterKey, new: PublicKey) -> Option<Vec<u8>> {
    let first = old.public();
    let earlier = if lineage.is_empty() { &first.as_bytes()[..] } else { lineage };
    Some([earlier, new.as_bytes(), &old.sign(PURPOSE, new.as_bytes())].concat())
        .filter(|it| it.len() <= BYTES_MAX)
}

/// The last successor of `pinned`, or else `pinned` itself.
pub fn follow(lineage: &[u8], pinned: PublicKey) -> PublicKey {
    let entries = lineage.get(KEY..).unwrap_or_default().chunks(ENTRY).take(SUCCESSORS_MAX);
    entries.filter_map(<[u8]>::split_first_chunk::<KEY>).fold(pinned, |key, (next, signature)| {
        if verify(&key, PURPOSE, next, signature) { PublicKey::from_bytes(*next) } else { key }
    })
}

/// The first key of the hub that now has the key `current`. It identifies that hub for good.
pub fn origin(lineage: &[u8], current: PublicKey) -> PublicKey {
    let first = lineage.first_chunk().copied().map(PublicKey::from_bytes);
    first.filter(|it| follow(lineage, *it) == current).unwrap_or(current)
}
