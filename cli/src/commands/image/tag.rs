//! `swarm image tag`: adds a name to an image.

use clap::Args;
use swarm_native::types::{ImageEntry, TagRequest};

use crate::client::Client;
use crate::exit::Failure;

/// Add a name to an image
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm image tag app:1 registry.example/team/app:1")]
pub(crate) struct Tag {
    /// Name or id
    #[arg(value_name = "IMAGE")]
    source: String,
    /// The new name
    name: String,
}

impl Tag {
    /// Adds the name.
    ///
    /// # Errors
    /// When the image is not on the node.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let request = TagRequest { source: self.source, name: self.name };
        let _tagged: ImageEntry = client.post("/v1/images/tag", &[], &request).await?;
        Ok(())
    }
}
