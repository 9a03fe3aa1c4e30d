//! `swarm image inspect`: shows images as JSON.

use clap::Args;

use crate::client::{Client, encode};
use crate::commands::inspect_all;
use crate::exit::Failure;
use crate::output::format::Format;
use crate::output::inspect::InspectOptions;

/// Show images as JSON
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm image inspect nginx:1.27\n  \
    swarm image inspect --format '{{.Config.Cmd}}' nginx:1.27")]
pub(crate) struct Inspect {
    /// Names or ids
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
    /// json (one object a line) or a template like '{{.ID}}'
    #[arg(short, long, value_name = "FORMAT")]
    format: Option<Format>,
    /// Show a readable outline instead of JSON
    #[arg(long, conflicts_with = "format")]
    pretty: bool,
}

impl Inspect {
    /// Shows the images.
    ///
    /// # Errors
    /// When an image is not on the node. The other images are still shown.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let path = |image: &str| format!("/v1/images/inspect?name={}", encode(image));
        let show = InspectOptions { format: self.format, pretty: self.pretty, stale: false };
        inspect_all(client, &self.images, path, &show, |_whole| ()).await
    }
}
