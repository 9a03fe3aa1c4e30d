//! `swarm node inspect`: shows nodes as JSON.

use clap::Args;

use super::path;
use crate::client::Client;
use crate::commands::inspect_all;
use crate::exit::Failure;
use crate::output::inspect::InspectOptions;

/// Show nodes as JSON
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm node inspect self --pretty\n  \
    swarm node inspect NODE --format '{{.Spec.Labels.zone}}'")]
pub(crate) struct Inspect {
    /// Ids, host names, or self
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
    #[command(flatten)]
    show: InspectOptions,
}

impl Inspect {
    /// Shows the nodes.
    ///
    /// # Errors
    /// When a node does not exist. The other nodes are still shown.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        inspect_all(client, &self.nodes, path, &self.show, |_whole| ()).await
    }
}
