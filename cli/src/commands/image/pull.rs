//! `swarm image pull`: pulls an image from a registry.

use clap::Args;

use super::transfer::registry;
use crate::client::Client;
use crate::exit::Failure;
use crate::output::line;

/// Download an image from its registry to this node
///
/// Uses the logins in ~/.docker/config.json of the daemon's user. If another node already has a layer, the layer
/// is copied from that node.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm image pull nginx:1.27\n  \
    swarm image pull registry.example/team/app:2")]
pub(crate) struct Pull {
    /// Name of the image
    name: String,
    /// Do not show progress
    #[arg(short, long)]
    quiet: bool,
}

impl Pull {
    /// Pulls the image and shows its name.
    ///
    /// # Errors
    /// The reason for the failure. The next pull reuses the data that was already downloaded.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let pulled = registry(client, "/v1/images/pull", self.name, self.quiet).await?;
        line(&pulled.name.unwrap_or(pulled.id))
    }
}
