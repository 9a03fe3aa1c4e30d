//! One node's status map: the keys and values that the node publishes by gossip. A `Ledger` is either the original
//! on that node, or a copy on another node.
//!
//! All entries take their versions from one counter. A removed entry stays as a tombstone for a while. The map's
//! `floor` is the version up to which tombstones may have been dropped. Each map has one writer, so there are no
//! conflicts to resolve.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarm_model::id::NodeId;

use super::{Life, MAX_NODE_BYTES, StatusError, StatusKey, StatusView};

/// Number of removals kept for peers that lag; peers further behind get the whole map.
pub(crate) const MAX_TOMBSTONES: usize = 256;
/// An upper bound for the encoded size of an entry without its value. It covers the key, the version and the
/// encoding's tags.
pub(crate) const ENTRY_BYTES: usize = 40;
/// The size of a delta without its entries.
const DELTA_BYTES: usize = 96;

/// One key's newest value; `None` means removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) key: StatusKey,
    pub(crate) version: u64,
    pub(crate) value: Option<Bytes>,
}

/// The changes of one node's map after the version `base`, up to `version`. If `base` is 0, the delta is the whole
/// map. Removals up to the version `floor` are not included, so a peer whose copy is older than `floor` must
/// discard that copy and get the whole map.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Delta {
    pub(crate) node: NodeId,
    pub(crate) life: Life,
    pub(crate) base: u64,
    pub(crate) version: u64,
    pub(crate) floor: u64,
    pub(crate) entries: Vec<Entry>,
}

/// The result of applying a delta.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Applied {
    /// The delta contained new data.
    Fresh,
    /// The delta contained nothing new.
    Stale,
    /// Earlier changes are missing: ask the sender for them.
    Gap,
    /// The delta is inconsistent or too large. Nothing changed.
    Refused,
}

/// One node's status map.
#[derive(Debug, Clone)]
pub(crate) struct Ledger {
    life: Life,
    version: u64,
    floor: u64,
    entries: BTreeMap<StatusKey, (u64, Option<Bytes>)>,
    bytes: usize,
}

fn cost(value: Option<&Bytes>) -> usize {
    value.map_or(0, |value| ENTRY_BYTES + value.len())
}

impl Delta {
    /// An upper bound for the size of this delta on the wire, in bytes.
    pub(crate) fn cost(&self) -> usize {
        let values = self.entries.iter().map(|entry| entry.value.as_ref().map_or(0, Bytes::len));
        DELTA_BYTES + self.entries.len() * ENTRY_BYTES + values.sum::<usize>()
    }

    fn is_consistent(&self) -> bool {
        let within = |entry: &Entry| entry.version > self.base && entry.version <= self.version;
        let covered = self.base == 0 || self.floor <= self.base;
        covered
            && self.base <= self.version
            && self.floor <= self.version
            && self.entries.iter().all(within)
    }
}

impl Ledger {
    pub(crate) fn new(life: Life) -> Self {
        Self { life, version: 0, floor: 0, entries: BTreeMap::new(), bytes: 0 }
    }

    /// Creates this node's first copy of another node's map.
    ///
    /// # Errors
    /// The outcome to report if a copy cannot be created from the delta.
    pub(crate) fn from_delta(delta: &Delta) -> Result<Self, Applied> {
        let mut ledger = Self::new(delta.life);
        match (delta.base, ledger.merge(delta)) {
            (0, true) => Ok(ledger),
            (_, true) => Err(Applied::Gap),
            (_, false) => Err(Applied::Refused),
        }
    }

    pub(crate) fn life(&self) -> Life {
        self.life
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// The total size of the map's values, including keys and overhead.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// True if the map has no values. Tombstones do not count.
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub(crate) fn view(&self) -> StatusView {
        let live = self.entries.iter().filter_map(|(key, (_, value))| Some((*key, value.clone()?)));
        Arc::new(live.collect())
    }

    /// Writes an entry of this node's own map. True if the map changed.
    pub(crate) fn write(
        &mut self,
        key: StatusKey,
        value: Option<Bytes>,
    ) -> Result<bool, StatusError> {
        let old = self.entries.get(&key).and_then(|(_, value)| value.as_ref());
        if old == value.as_ref() {
            return Ok(false);
        }
        let wanted = self.bytes - cost(old) + cost(value.as_ref());
        if wanted > MAX_NODE_BYTES && value.is_some() {
            return Err(StatusError::Full { wanted });
        }
        self.version += 1;
        self.put(key, self.version, value);
        self.prune();
        Ok(true)
    }

    /// Raises this map's epoch above that of `other`, which identifies an earlier process of the same node. Peers
    /// keep the map with the highest epoch.
    pub(crate) fn rise_above(&mut self, other: Life) {
        self.life.epoch = self.life.epoch.max(other.epoch) + 1;
    }

    fn put(&mut self, key: StatusKey, version: u64, value: Option<Bytes>) {
        self.bytes += cost(value.as_ref());
        if let Some((_, old)) = self.entries.insert(key, (version, value)) {
            self.bytes -= cost(old.as_ref());
        }
    }

    /// Drops the oldest tombstones until at most `MAX_TOMBSTONES` remain.
    fn prune(&mut self) {
        let removed = self.entries.iter().filter(|(_, (_, value))| value.is_none());
        let mut removed: Vec<_> = removed.map(|(key, (version, _))| (*version, *key)).collect();
        if removed.len() <= MAX_TOMBSTONES {
            return;
        }
        removed.sort_unstable();
        for (version, key) in removed.drain(..removed.len() - MAX_TOMBSTONES) {
            self.entries.remove(&key);
            self.floor = self.floor.max(version);
        }
    }

    /// Entries after `base`, oldest first.
    fn after(&self, base: u64) -> Vec<Entry> {
        let newer = self.entries.iter().filter(|(_, (version, _))| *version > base);
        let entry = |(key, (version, value)): (&StatusKey, &(u64, Option<Bytes>))| Entry {
            key: *key,
            version: *version,
            value: value.clone(),
        };
        let mut entries: Vec<Entry> = newer.map(entry).collect();
        entries.sort_unstable_by_key(|entry| entry.version);
        entries
    }

    /// The changes that a copy at version `base` lacks. Returns the whole map if tombstones newer than `base` may
    /// have been dropped.
    pub(crate) fn delta(&self, node: NodeId, base: u64) -> Delta {
        let base = if base < self.floor { 0 } else { base };
        let entries = self.after(base);
        Delta { node, life: self.life, base, version: self.version, floor: self.floor, entries }
    }

    /// The changes that `delta` returns, split into pieces of at most `piece` bytes; see
    /// [`super::StatusMap::pieces`].
    pub(crate) fn pieces(&self, node: NodeId, base: u64, piece: usize) -> Option<Vec<Delta>> {
        let whole = self.delta(node, base);
        if whole.cost() <= piece {
            return Some(vec![whole]);
        }
        if whole.base == 0 && whole.floor > 0 {
            return None;
        }
        let start = |base| Delta { base, version: base, entries: Vec::new(), ..whole.clone() };
        let mut pieces = vec![start(whole.base)];
        for entry in &whole.entries {
            let last = pieces.last_mut().expect("is never empty");
            let fits =
                |delta: &Delta| delta.cost() + cost(entry.value.as_ref()).max(ENTRY_BYTES) <= piece;
            let into = if fits(last) {
                last
            } else if last.entries.is_empty() {
                return None;
            } else {
                let next = start(last.version);
                pieces.push(next);
                pieces.last_mut().filter(|delta| fits(delta))?
            };
            into.version = entry.version;
            into.entries.push(entry.clone());
        }
        // Not every version has an entry, because a later write to a key replaces the earlier entry. The last
        // piece must still cover all versions up to the newest version.
        pieces.last_mut().expect("is never empty").version = whole.version;
        for delta in &mut pieces {
            delta.floor = delta.floor.min(delta.version);
        }
        Some(pieces)
    }

    /// Applies a delta to the copy of the same node's map.
    pub(crate) fn apply(&mut self, delta: &Delta) -> Applied {
        let stale =
            delta.life < self.life || (delta.life == self.life && delta.version <= self.version);
        if stale {
            return Applied::Stale;
        }
        let same = delta.life == self.life;
        if delta.base > 0 && !(same && delta.base <= self.version) {
            return Applied::Gap;
        }
        // Add to this copy only if it is from the same process and has missed no dropped tombstone. Otherwise
        // replace the copy. The delta is then a whole map: the check above has ruled out a gap, and a sender never
        // sends a partial delta whose floor is above its base.
        let adds = same && self.version >= delta.base.max(delta.floor);
        let mut next = if adds { self.clone() } else { Self::new(delta.life) };
        if !next.merge(delta) {
            return Applied::Refused;
        }
        *self = next;
        Applied::Fresh
    }

    /// Merges the delta's entries into this map. False if the delta is inconsistent or the map becomes too large;
    /// the ledger must then be discarded.
    fn merge(&mut self, delta: &Delta) -> bool {
        if !delta.is_consistent() {
            return false;
        }
        for entry in &delta.entries {
            let known = self.entries.get(&entry.key).is_some_and(|(at, _)| *at >= entry.version);
            if !known {
                self.put(entry.key, entry.version, entry.value.clone());
            }
        }
        if self.version == 0 {
            self.floor = delta.floor;
        }
        self.version = delta.version;
        self.prune();
        self.bytes <= MAX_NODE_BYTES
    }
}
