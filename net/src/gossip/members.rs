//! The state of the other nodes according to gossip, for the rest of the program.
//!
//! This state is only a hint. The replicated state decides which nodes belong to the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use swarm_model::id::{Incarnation, NodeId};
use tokio::time::Instant;

/// The number of removed nodes that are remembered, so that late gossip does not bring them back.
const MAX_FORGOTTEN: usize = 4096;

/// Whether a node seems to be running.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Liveness {
    /// It answers.
    Alive,
    /// The node did not answer recently, or has not sent anything yet. The node has a second or two to refute the
    /// suspicion.
    Suspect,
    /// The node has failed or is cut off.
    Down,
}

/// The state of one node according to gossip.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberInfo {
    /// The address that the node announces.
    pub addr: SocketAddr,
    /// The node's process; zero if the node has not sent anything yet.
    pub incarnation: Incarnation,
    /// Whether the node seems to be running.
    pub liveness: Liveness,
    /// Time of the last change of `liveness`, on this node's clock.
    pub since: Instant,
}

/// All other nodes, by id.
pub type MemberView = Arc<BTreeMap<NodeId, MemberInfo>>;

/// The member view, and the data needed to update it.
#[derive(Debug, Default)]
pub(crate) struct Members {
    view: BTreeMap<NodeId, MemberInfo>,
    forgotten: BTreeSet<NodeId>,
    /// The nodes across a metered link. Their entries come from the replicated state.
    unprobed: BTreeSet<NodeId>,
    /// Formerly unprobed nodes. They keep their entries until they answer or their time is up.
    returning: BTreeSet<NodeId>,
    changed: bool,
    moved: Vec<(NodeId, SocketAddr)>,
}

impl Members {
    /// Adds a node that is in the member list but has not sent anything yet. Returns false if the node is already
    /// known, or was removed.
    pub(crate) fn expect(&mut self, node: NodeId, addr: SocketAddr, now: Instant) -> bool {
        if self.view.contains_key(&node) || self.forgotten.contains(&node) {
            return false;
        }
        let incarnation = Incarnation::default();
        let info = MemberInfo { addr, incarnation, liveness: Liveness::Suspect, since: now };
        self.view.insert(node, info);
        self.changed = true;
        true
    }

    /// Marks an expected node as down, because it sent nothing before the deadline.
    pub(crate) fn give_up(&mut self, node: NodeId, now: Instant) {
        let is_returning = self.returning.remove(&node);
        if let Some(info) = self.view.get_mut(&node)
            && (is_returning
                || info.liveness == Liveness::Suspect && info.incarnation == Incarnation::default())
        {
            info.liveness = Liveness::Down;
            info.since = now;
            self.changed = true;
        }
    }

    /// Records the new state of a node according to the protocol.
    pub(crate) fn note(
        &mut self,
        node: NodeId,
        addr: SocketAddr,
        incarnation: Incarnation,
        liveness: Liveness,
        now: Instant,
    ) {
        if self.is_outside(node) || liveness != Liveness::Alive && self.returning.contains(&node) {
            return;
        }
        self.returning.remove(&node);
        self.put(node, MemberInfo { addr, incarnation, liveness, since: now });
    }

    /// Replaces the unprobed nodes. Returns the nodes that are probed again.
    pub(crate) fn set_unprobed(&mut self, nodes: &BTreeMap<NodeId, MemberInfo>) -> Vec<NodeId> {
        let before = std::mem::replace(&mut self.unprobed, nodes.keys().copied().collect());
        let back: Vec<_> = before.difference(&self.unprobed).copied().collect();
        self.returning.extend(&back);
        for (node, info) in nodes {
            self.returning.remove(node);
            if !self.is_forgotten(*node) {
                self.put(*node, *info);
            }
        }
        back
    }

    /// Whether this node exchanges no datagrams with `node`.
    pub(crate) fn is_outside(&self, node: NodeId) -> bool {
        self.is_forgotten(node) || self.unprobed.contains(&node)
    }

    /// When the liveness of `node` last changed.
    pub(crate) fn since(&self, node: NodeId) -> Option<Instant> {
        self.view.get(&node).map(|info| info.since)
    }

    /// The number of peers that take part in gossip, in any state.
    pub(crate) fn probed(&self) -> usize {
        self.view.len().saturating_sub(self.unprobed.len())
    }

    fn put(&mut self, node: NodeId, new: MemberInfo) {
        let MemberInfo { addr, incarnation, liveness, since: now } = new;
        let before = self.view.get(&node).copied();
        let since = before.filter(|info| info.liveness == liveness).map_or(now, |info| info.since);
        let info = MemberInfo { addr, incarnation, liveness, since };
        if before == Some(info) {
            return;
        }
        if before.is_none_or(|before| before.addr != addr) {
            self.moved.push((node, addr));
        }
        self.view.insert(node, info);
        self.changed = true;
    }

    pub(crate) fn forget(&mut self, node: NodeId) {
        self.changed |= self.view.remove(&node).is_some();
        self.forgotten.insert(node);
        while self.forgotten.len() > MAX_FORGOTTEN {
            self.forgotten.pop_first();
        }
    }

    pub(crate) fn is_forgotten(&self, node: NodeId) -> bool {
        self.forgotten.contains(&node)
    }

    /// The view, if it changed since the last call.
    pub(crate) fn take_changed(&mut self) -> Option<MemberView> {
        std::mem::take(&mut self.changed).then(|| Arc::new(self.view.clone()))
    }

    /// The addresses that were learned since the last call.
    pub(crate) fn take_moved(&mut self) -> Vec<(NodeId, SocketAddr)> {
        std::mem::take(&mut self.moved)
    }
}
