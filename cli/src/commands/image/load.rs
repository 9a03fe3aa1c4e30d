//! `swarm image load`: loads images from an archive.

use std::path::PathBuf;

use clap::Args;
use swarm_native::types::ImageName;

use super::transfer::archive;
use crate::client::Client;
use crate::exit::Failure;
use crate::output::{line, terminal};

/// Load images from an archive
///
/// Reads archives of `docker save`, `swarm image save` and image builders. Images on a manager can run on all
/// nodes.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm image load -i app.tar\n  \
    docker save app:1 | ssh root@10.0.0.1 swarm image load")]
pub(crate) struct Load {
    /// The archive, which may be compressed [default: stdin]
    #[arg(short, long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Do not show progress
    #[arg(short, long)]
    quiet: bool,
}

impl Load {
    /// Loads the images and shows their names.
    ///
    /// # Errors
    /// When the archive contains no image, or the node has no space for it.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        if self.input.is_none() && terminal::is_input() {
            return Err(Failure::usage(
                "no archive: name a file with --input, or pipe one into this command",
            ));
        }
        let file = self.input.unwrap_or_else(|| PathBuf::from("-"));
        let loaded: Vec<ImageName> =
            archive(client, "/v1/images/load", &[], &file, self.quiet).await?;
        for image in loaded {
            match image.name {
                Some(name) => line(&format!("Loaded image: {name}"))?,
                None => line(&format!("Loaded image ID: {}", image.id))?,
            }
        }
        Ok(())
    }
}
