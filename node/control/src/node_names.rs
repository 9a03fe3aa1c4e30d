//! The displayed names of nodes: the host name, and also the id if several nodes have the same host name.
//!
//! Lists, plans and the messages that explain decisions all use these names.

use std::collections::BTreeSet;

use swarm_model::id::NodeId;
use swarm_model::node_name::NodeName;
use swarm_model::view::View;

/// The displayed names of the nodes in one view.
#[derive(Debug)]
pub struct NodeNames<'a> {
    view: &'a View,
    /// Host names that several nodes have.
    shared: BTreeSet<&'a str>,
}

impl<'a> NodeNames<'a> {
    /// Reads all nodes of `view`.
    pub fn of(view: &'a View) -> Self {
        let mut seen = BTreeSet::new();
        let names = view.nodes.values().map(|node| node.description.hostname.as_str());
        Self { view, shared: names.filter(|name| !seen.insert(*name)).collect() }
    }

    /// Whether several nodes have this host name.
    pub fn is_shared(&self, hostname: &str) -> bool {
        self.shared.contains(hostname)
    }

    /// The name of node `id`. If the node was removed, the host name is empty.
    pub fn get(&self, id: NodeId) -> NodeName {
        let node = self.view.nodes.get(&id);
        let hostname = node.map(|node| node.description.hostname.clone()).unwrap_or_default();
        NodeName { id, hostname_shared: self.is_shared(&hostname), hostname }
    }
}
