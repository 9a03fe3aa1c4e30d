//! `swarm node rm`: removes nodes.

use clap::Args;

use super::path;
use crate::client::Client;
use crate::commands::guard::Guard;
use crate::exit::{Failure, for_each};
use crate::output::{line, warning};

/// Remove nodes from the cluster
///
/// The node has to be down; --force also removes a running node. A removed node cannot join again with the same
/// id.
///
/// The machine keeps its volumes, snapshots and stored backups: `swarm doctor` there shows where.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm node rm NODE\n  swarm node rm --force NODE")]
pub(crate) struct Rm {
    /// Ids or host names
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
    /// Also remove a running node; it is disconnected at once
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    guard: Guard,
}

impl Rm {
    /// Removes the nodes, and prints the id or host name of each as the user gave it.
    ///
    /// # Errors
    /// The first failure. The other nodes are still removed.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let query: &[(&str, &str)] = if self.force { &[("force", "true")] } else { &[] };
        let mut guard = self.guard;
        for_each(&self.nodes, async |node| {
            let written = client.delete(&path(&node), &guard.query(query)).await?;
            guard.follow(&written);
            written.warnings.iter().for_each(|text| warning(text));
            line(&node)
        })
        .await
    }
}
