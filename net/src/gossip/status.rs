//! Status maps: each node publishes one small versioned map about itself, which is copied to all nodes.
//!
//! Each node writes only its own map. The other nodes hold copies and compare them by [`Head`]s. A copy from a
//! later process of the writer replaces a copy from an earlier process. Within one process, the higher version
//! wins. This module is pure and has no clock: it decides what to send, but not when or to whom. The algorithm is
//! Scuttlebutt reconciliation (van Renesse et al., 2008) with bounded tombstones.

mod ledger;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarm_model::id::{Incarnation, NodeId, TaskId};

use super::rings::hash;
pub(crate) use ledger::{Applied, Delta, Ledger};

/// Size limit for all values of one node, including keys and overhead.
pub const MAX_NODE_BYTES: usize = 64 * 1024;
/// Maximum number of maps that this node stores. There is one map per node.
pub(crate) const MAX_NODES: usize = 4096;
/// Size limit for all copies, including keys and overhead. The limit is needed because a peer can send copies for
/// nodes that do not exist.
pub(crate) const MAX_ALL_BYTES: usize = 32 << 20;
/// The number of removed nodes that are remembered, so that a late copy does not bring them back.
const MAX_FORGOTTEN: usize = 4096;
/// The highest accepted epoch of a [`Life`]. The epoch increases by at most one per restart of a node, so a higher
/// epoch cannot be genuine.
const MAX_EPOCH: u64 = 1 << 40;

/// The subject of a published value. Append-only: a variant's position is its wire encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum StatusKey {
    /// The node's free and total resources.
    Resources,
    /// One task's observed state.
    Task(TaskId),
    /// The reason why the node's replica does not take part in consensus, as text.
    Quarantine,
    /// The node's disk is full; the text is the message for clients.
    DiskFull,
    /// Published ports that other programs on the node are using, as text.
    TakenPorts,
    /// All IP addresses of the node's machine, as text. Only published while the cluster has sandboxed tenants.
    Addresses,
    /// The bytes per day of a metered node. The leader publishes them for that node.
    Traffic(NodeId),
}

/// One map for readers: immutable and cheap to clone.
pub type StatusView = Arc<BTreeMap<StatusKey, Bytes>>;

/// Why a value was not published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StatusError {
    /// The map is full. Nothing changed. Retract a value, or publish less.
    #[error("status map full: {wanted} bytes wanted, {MAX_NODE_BYTES} allowed for one node")]
    Full {
        /// The size that the map would have.
        wanted: usize,
    },
}

/// One process of the node that writes a map. Of two copies of a map, the copy with the higher `Life` wins. A
/// process starts with epoch 0, and raises its epoch if it learns that a copy from an earlier process would win.
/// The incarnation distinguishes two processes with the same epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Life {
    pub(crate) epoch: u64,
    pub(crate) incarnation: Incarnation,
}

/// How much of one node's map is known: everything that was written in `life` up to `version`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) node: NodeId,
    pub(crate) life: Life,
    pub(crate) version: u64,
}

/// This node's own map, and its copies of the other nodes' maps.
#[derive(Debug)]
pub(crate) struct StatusMap {
    me: NodeId,
    ledgers: BTreeMap<NodeId, Ledger>,
    forgotten: BTreeSet<NodeId>,
    /// A counter of the changes to all maps on this node. Readers ask for the changes after a given value of this
    /// counter.
    revision: u64,
    changed: BTreeMap<NodeId, u64>,
    /// The total size of the copies, and the checksum of their heads.
    copies: (usize, u64),
}

impl StatusMap {
    pub(crate) fn new(me: NodeId, incarnation: Incarnation) -> Self {
        let own = Ledger::new(Life { epoch: 0, incarnation });
        Self {
            me,
            ledgers: BTreeMap::from([(me, own)]),
            forgotten: BTreeSet::new(),
            revision: 0,
            changed: BTreeMap::new(),
            copies: (0, 0),
        }
    }

    fn own(&mut self) -> &mut Ledger {
        self.ledgers.get_mut(&self.me).expect("this node's own map always exists")
    }

    fn touch(&mut self, node: NodeId) {
        self.revision += 1;
        self.changed.insert(node, self.revision);
    }

    /// Writes this node's own map; `None` removes the key. True if the map changed.
    pub(crate) fn write(
        &mut self,
        key: StatusKey,
        value: Option<Bytes>,
    ) -> Result<bool, StatusError> {
        let wrote = self.own().write(key, value)?;
        if wrote {
            self.touch(self.me);
        }
        Ok(wrote)
    }

    /// This node's own version, for peers to compare with.
    pub(crate) fn own_head(&self) -> Head {
        self.head(self.me).expect("this node's own map always exists")
    }

    pub(crate) fn head(&self, node: NodeId) -> Option<Head> {
        let ledger = self.ledgers.get(&node)?;
        Some(Head { node, life: ledger.life(), version: ledger.version() })
    }

    /// The size of the map of `node`, and the checksum of its head. A map that was never written does not count.
    fn summary(&self, node: NodeId) -> (usize, u64) {
        self.ledgers.get(&node).filter(|it| it.version() > 0).map_or((0, 0), |ledger| {
            let Life { epoch, incarnation } = ledger.life();
            let head = [node.raw(), epoch.into(), incarnation.raw(), ledger.version().into()];
            (ledger.bytes(), hash(&head))
        })
    }

    /// Updates the totals after a change to the copy of `node`, whose summary was `before`.
    fn account(&mut self, node: NodeId, before: (usize, u64)) {
        let after = self.summary(node);
        self.copies = (self.copies.0 + after.0 - before.0, self.copies.1 ^ after.1 ^ before.1);
    }

    /// Equal on all nodes that have the same versions of all maps.
    pub(crate) fn checksum(&self) -> u64 {
        self.copies.1 ^ self.summary(self.me).1
    }

    /// The versions of all known maps, for a peer to compare with.
    pub(crate) fn digest(&self) -> Vec<Head> {
        self.ledgers.keys().filter_map(|node| self.head(*node)).collect()
    }

    /// Compares with a peer's head; true if the peer has a newer copy of that node's map.
    ///
    /// If the head describes this node's own map and looks newer than that map, the head comes from an earlier
    /// process. This node then raises its own epoch above the head's epoch, so that peers prefer the current map.
    pub(crate) fn observe(&mut self, head: Head) -> bool {
        if head.life.epoch > MAX_EPOCH || self.forgotten.contains(&head.node) {
            return false;
        }
        if head.node == self.me {
            let own = self.own_head();
            if (head.life, head.version) > (own.life, own.version) {
                self.own().rise_above(head.life);
                self.touch(self.me);
            }
            return false;
        }
        match self.ledgers.get(&head.node) {
            Some(known) => (head.life, head.version) > (known.life(), known.version()),
            None => self.ledgers.len() < MAX_NODES,
        }
    }

    /// The data that a peer with `digest` lacks, as one whole delta per node. Stops before exceeding `budget`
    /// bytes, but always includes the first delta.
    pub(crate) fn deltas_for(&self, digest: &[Head], budget: usize) -> Vec<Delta> {
        let theirs: BTreeMap<NodeId, &Head> = digest.iter().map(|head| (head.node, head)).collect();
        let mut used = 0;
        let mut deltas = Vec::new();
        for (node, ledger) in &self.ledgers {
            let base = match theirs.get(node) {
                Some(head) if head.life > ledger.life() => continue,
                Some(head) if head.life == ledger.life() => {
                    if head.version >= ledger.version() {
                        continue;
                    }
                    head.version
                }
                Some(_) | None => 0,
            };
            let delta = ledger.delta(*node, base);
            used += delta.cost();
            if used > budget && !deltas.is_empty() {
                break;
            }
            deltas.push(delta);
        }
        deltas
    }

    /// The changes of `node` after `base`, in pieces of at most `piece` bytes that can be sent separately and in
    /// order. Returns `None` if the changes cannot be split this way. The peer must then ask for the whole map.
    pub(crate) fn pieces(&self, node: NodeId, base: u64, piece: usize) -> Option<Vec<Delta>> {
        self.ledgers.get(&node)?.pieces(node, base, piece)
    }

    /// Applies a peer's data. A copy never reverts to an older version, even if data arrives twice or out of
    /// order.
    pub(crate) fn apply(&mut self, delta: &Delta) -> Applied {
        let node = delta.node;
        if self.forgotten.contains(&node) {
            return Applied::Stale;
        }
        if delta.life.epoch > MAX_EPOCH {
            return Applied::Refused;
        }
        if node == self.me {
            self.observe(Head { node, life: delta.life, version: delta.version });
            return Applied::Stale;
        }
        let before = self.summary(node);
        if self.copies.0 + delta.cost() > MAX_ALL_BYTES {
            return Applied::Refused;
        }
        let said = self.ledgers.get(&node).is_some_and(|ledger| !ledger.is_empty());
        let full = self.ledgers.len() >= MAX_NODES;
        let applied = match self.ledgers.get_mut(&node) {
            Some(ledger) => ledger.apply(delta),
            None if full => Applied::Refused,
            None => match Ledger::from_delta(delta) {
                Ok(ledger) => {
                    self.ledgers.insert(node, ledger);
                    Applied::Fresh
                }
                Err(applied) => applied,
            },
        };
        self.account(node, before);
        let says = |map: &Self| map.ledgers.get(&node).is_some_and(|ledger| !ledger.is_empty());
        if applied == Applied::Fresh && (said || says(self)) {
            self.touch(node);
        }
        applied
    }

    /// Drops a node that was removed from the cluster, and ignores later data about it.
    pub(crate) fn forget(&mut self, node: NodeId) {
        if node == self.me {
            return;
        }
        let before = self.summary(node);
        if self.ledgers.remove(&node).is_some() {
            self.account(node, before);
            self.touch(node);
        }
        self.forgotten.insert(node);
        while self.forgotten.len() > MAX_FORGOTTEN {
            self.forgotten.pop_first();
        }
        if self.changed.len() > 2 * MAX_NODES {
            self.changed.retain(|node, _| self.ledgers.contains_key(node));
        }
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// The maps that changed after `revision`; an empty map for a node that is gone.
    pub(crate) fn changed_since(&self, revision: u64) -> Vec<(NodeId, StatusView)> {
        let changed = self.changed.iter().filter(|(_, at)| **at > revision);
        changed.map(|(node, _)| (*node, self.view(*node))).collect()
    }

    /// The status map of `node`; empty if nothing is known.
    pub(crate) fn view(&self, node: NodeId) -> StatusView {
        self.ledgers.get(&node).map(Ledger::view).unwrap_or_default()
    }
}
