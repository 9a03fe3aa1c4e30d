//! The nodes of a cluster by id, with an index (the roster) for searches over all nodes.
//!
//! Nodes change rarely and are read for each decision. The roster is built on first use, and shared by all
//! copies until a node changes.

use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use imbl::OrdMap;

use crate::id::NodeId;
use crate::node::{Node, SETTLED};
use crate::node_index::NodeIndex;
use crate::units::Timestamp;

type ById = OrdMap<NodeId, Arc<Node>>;

/// All nodes, by id.
#[derive(Clone, Default)]
pub struct Nodes {
    by_id: ById,
    roster: Arc<OnceLock<NodeIndex>>,
}

impl Nodes {
    /// Stores a node. Returns the node that was previously stored under that id.
    pub fn insert(&mut self, id: NodeId, node: Arc<Node>) -> Option<Arc<Node>> {
        self.roster = Arc::default();
        self.by_id.insert(id, node)
    }

    /// Removes a node.
    pub fn remove(&mut self, id: &NodeId) -> Option<Arc<Node>> {
        self.roster = Arc::default();
        self.by_id.remove(id)
    }

    /// Whether `id` is a member with a metered link.
    pub fn is_metered(&self, id: NodeId) -> bool {
        self.get(&id).is_some_and(|node| node.is_metered())
    }

    /// Until when a member may still return from a failed upgrade, if that is after `now`: see [`SETTLED`].
    pub fn unsettled_until(&self, now: Timestamp) -> Option<Timestamp> {
        let last = self.values().filter_map(|node| node.upgraded_at()).max()?;
        Some(last.after(SETTLED)).filter(|end| *end > now)
    }

    /// Whether `id` is a member and a witness.
    pub fn is_witness(&self, id: NodeId) -> bool {
        self.get(&id).is_some_and(|node| node.is_witness())
    }

    /// The index for searches over all nodes.
    pub fn roster(&self) -> &NodeIndex {
        self.roster.get_or_init(|| NodeIndex::new(self.by_id.values()))
    }
}

impl Deref for Nodes {
    type Target = ById;

    fn deref(&self) -> &ById {
        &self.by_id
    }
}

impl FromIterator<(NodeId, Arc<Node>)> for Nodes {
    fn from_iter<I: IntoIterator<Item = (NodeId, Arc<Node>)>>(nodes: I) -> Self {
        Self { by_id: nodes.into_iter().collect(), roster: Arc::default() }
    }
}

impl<'a> IntoIterator for &'a Nodes {
    type Item = (&'a NodeId, &'a Arc<Node>);
    type IntoIter = <&'a ById as IntoIterator>::IntoIter;

    fn into_iter(self) -> Self::IntoIter {
        self.by_id.iter()
    }
}

impl PartialEq for Nodes {
    fn eq(&self, other: &Self) -> bool {
        self.by_id == other.by_id
    }
}

impl Eq for Nodes {}

impl fmt::Debug for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.by_id.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzz::sample;
    use crate::node::{Reachability, Role};
    use crate::placement::NodeAttribute;

    fn node(id: u128, zone: Option<&str>) -> (NodeId, Arc<Node>) {
        let labels = zone.map(|zone| ("zone".to_owned(), zone.to_owned()));
        let mut node = sample::node(NodeId::from_raw(id), Role::Worker);
        node.spec.labels = labels.into_iter().collect();
        node.status.reachability = Reachability::Ready;
        (node.id, Arc::new(node))
    }

    #[test]
    fn different_values_are_numbered_in_their_order() {
        let zones = [Some("b"), None, Some("a"), Some("b"), Some("B")];
        let nodes: Nodes = (1..).zip(zones).map(|(id, zone)| node(id, zone)).collect();
        let answers = nodes.roster().answers(&NodeAttribute::Label("zone".to_owned()));
        let different: Vec<_> = answers.different().collect();
        assert_eq!(different, [None, Some("B"), Some("a"), Some("b")]);
        for (at, zone) in zones.into_iter().enumerate() {
            assert_eq!(answers.text(at), zone);
            assert_eq!(different[answers.number(at) as usize], zone);
        }
    }

    #[test]
    fn the_roster_is_shared_until_a_node_changes() {
        let zone = NodeAttribute::Label("zone".to_owned());
        let mut nodes: Nodes = [node(1, Some("a")), node(3, None)].into_iter().collect();
        let before = nodes.clone();
        assert!(std::ptr::eq(nodes.roster(), before.roster()), "copies share one roster");
        assert!(Arc::ptr_eq(&nodes.roster().answers(&zone), &before.roster().answers(&zone)));

        let (id, closed) = node(2, Some("b"));
        let mut closed = Arc::unwrap_or_clone(closed);
        closed.status.reachability = Reachability::Down;
        nodes.insert(id, Arc::new(closed));
        let open = |nodes: &Nodes| -> Vec<bool> {
            nodes.roster().entries().iter().map(|entry| entry.open).collect()
        };
        assert_eq!((open(&nodes), open(&before)), (vec![true, false, true], vec![true, true]));
        assert_eq!(nodes.roster().answers(&zone).text(1), Some("b"));

        nodes.remove(&NodeId::from_raw(1));
        assert_eq!(nodes.roster().ids(), [2, 3].map(NodeId::from_raw));
        assert_ne!(nodes, before);
    }
}
