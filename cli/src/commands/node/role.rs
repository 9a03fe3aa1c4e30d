//! `swarm node promote` and `swarm node demote`: change the role of nodes.

use clap::Args;
use swarm_model::node::Role;
use swarm_native::types::{NodeEntry, NodeUpdate};

use super::{change, path};
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::exit::{Failure, for_each};
use crate::output::escape::one_line;
use crate::output::line;

/// Turn workers into managers
///
/// An odd number of managers vote. The remaining managers are standbys that can replace a lost voter.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm node promote NODE")]
pub(crate) struct Promote {
    #[command(flatten)]
    pub(super) to: Nodes,
}

/// Turn managers into workers
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm node demote NODE")]
pub(crate) struct Demote {
    #[command(flatten)]
    pub(super) to: Nodes,
}

// The nodes to change.
#[derive(Debug, Args)]
pub(crate) struct Nodes {
    /// Ids or host names
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
    #[command(flatten)]
    guard: Guard,
}

/// Changes the role of the nodes.
///
/// # Errors
/// The first failure. The other nodes are still changed.
pub(super) async fn set(client: &Client, to: Nodes, role: Role) -> Result<(), Failure> {
    let Nodes { mut nodes, mut guard } = to;
    if role == Role::Worker && nodes.len() > 1 {
        nodes = own_last(client, nodes).await;
    }
    for_each(&nodes, async |node| {
        let update = NodeUpdate { role: Some(role), ..NodeUpdate::default() };
        let change = change(client, &node, &update, &mut guard).await?;
        let (id, name) = (change.before.id, change.before.description.hostname);
        let word = if change.changed { "now" } else { "already" };
        line(&format!("Node {id} ({}) is a {role} {word}.", one_line(&name)))
    })
    .await
}

/// Moves the node that serves this command to the end of the list. Once that node is demoted, it can no longer
/// change the other nodes.
async fn own_last(client: &Client, nodes: Vec<String>) -> Vec<String> {
    let (mut others, mut own) = (Vec::new(), Vec::new());
    for node in nodes {
        // If a node is not found, the role change reports that later.
        let found = client.get::<NodeEntry>(&path(&node), &[]).await;
        match found.is_ok_and(|entry| entry.is_self) {
            true => own.push(node),
            false => others.push(node),
        }
    }
    others.extend(own);
    others
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::fake_node::{self, FakeNode};

    #[tokio::test]
    async fn the_node_that_answers_is_demoted_last() {
        let node = FakeNode::new(|request| {
            let mut entry = fake_node::node();
            entry["Self"] = request.contains("/v1/nodes/a").into();
            entry
        });
        let nodes = ["a", "b", "c"].map(str::to_owned).to_vec();
        assert_eq!(own_last(&node.client(), nodes).await, ["b", "c", "a"]);
    }
}
