//! `swarm node ps`: lists the tasks on nodes.

use clap::Args;
use swarm_native::types::NodeEntry;

use super::path;
use crate::client::Client;
use crate::commands::shared::scope::Scope;
use crate::commands::{stale_query, tasks};
use crate::exit::Failure;
use crate::output::list::ListOptions;

/// List the tasks of nodes
///
/// Filters: id, name, label, desired-state.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm node ps\n  \
    swarm node ps NODE --filter desired-state=running")]
pub(crate) struct Ps {
    /// Ids or host names
    #[arg(value_name = "NODE", default_value = "self")]
    nodes: Vec<String>,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    list: ListOptions,
}

impl Ps {
    /// Lists the tasks.
    ///
    /// # Errors
    /// When a node does not exist, or no node answers.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let mut filters = self.list.show.filters.clone();
        for reference in &self.nodes {
            let stale = stale_query(self.list.stale);
            let node: NodeEntry = client.get(&path(reference), stale).await?;
            filters.push(("node".to_owned(), node.node.id.to_string()));
        }
        tasks::show(client, self.scope, &filters, &self.list).await
    }
}
