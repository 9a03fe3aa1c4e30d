//! `swarm image push`: pushes an image to a registry.

use clap::Args;

use super::transfer::registry;
use crate::client::Client;
use crate::exit::Failure;
use crate::output::{line, warning};

/// Upload an image of this node to a registry
///
/// The name has to begin with the registry; `swarm image tag` adds such a name.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    swarm image tag app:1 registry.example/team/app:1 && swarm image push registry.example/team/app:1")]
pub(crate) struct Push {
    /// Name of the image
    name: String,
    /// Do not show progress
    #[arg(short, long)]
    quiet: bool,
}

impl Push {
    /// Pushes the image and shows its name.
    ///
    /// # Errors
    /// The reason for the failure.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let pushed = registry(client, "/v1/images/push", self.name, self.quiet).await?;
        if let Some(text) = &pushed.warning {
            warning(text);
        }
        line(&pushed.name.unwrap_or(pushed.id))
    }
}
