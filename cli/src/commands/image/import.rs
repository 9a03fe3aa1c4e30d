//! `swarm image import`: creates an image from a file system archive.

use std::path::PathBuf;

use clap::Args;
use swarm_native::types::ImageName;

use super::transfer::archive;
use crate::client::Client;
use crate::exit::Failure;
use crate::output::line;

/// Create an image from an archive of a root file system
///
/// `docker export` writes such archives. The image has no command, so the service has to set one.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    tar -C rootfs -c . | swarm image import - app:1\n  \
    swarm image import rootfs.tar.gz app:1")]
pub(crate) struct Import {
    /// The archive, which may be compressed; - is stdin
    file: PathBuf,
    /// Name of the image
    name: String,
}

impl Import {
    /// Creates the image and shows its id.
    ///
    /// # Errors
    /// When the file is not an archive, or the node has no space for it.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let query = [("name", self.name.as_str())];
        let made: ImageName =
            archive(client, "/v1/images/import", &query, &self.file, false).await?;
        line(&made.id)
    }
}
