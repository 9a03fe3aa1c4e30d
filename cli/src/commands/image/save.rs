//! `swarm image save`: writes images to an archive.

use std::path::PathBuf;

use clap::Args;

use crate::client::Client;
use crate::commands::archive_file;
use crate::exit::Failure;

/// Write images to an archive
///
/// `swarm image load` and `docker load` can read the archive.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm image save -o app.tar app:1\n  \
    swarm image save app:1 | gzip >app.tar.gz")]
pub(crate) struct Save {
    /// Names or ids
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
    /// The archive; a file that exists is replaced; - is stdout [default: stdout]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

impl Save {
    /// Writes the archive.
    ///
    /// # Errors
    /// When an image is not on the node, or the disk is full. In that case, an existing file is left unchanged.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let names: Vec<_> = self.images.iter().map(|name| ("name", name.as_str())).collect();
        archive_file::write(self.output.as_deref(), async |mut to| {
            client.download("/v1/images/save", &names, &mut to).await
        })
        .await
    }
}
