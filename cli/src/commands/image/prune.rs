//! `swarm image prune`: removes unused images.

use clap::Args;
use serde_json::json;
use swarm_model::units::Bytes;
use swarm_native::types::ImagesRemoved;

use super::removed::{self, DEADLINE};
use crate::client::Client;
use crate::exit::Failure;
use crate::output::line;

/// Remove unused images from this node
///
/// Images that a service or a task needs are always kept. Unused images without a name are also removed
/// automatically after an hour.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  swarm image prune\n  swarm image prune -a")]
pub(crate) struct Prune {
    /// Also remove images with a name
    #[arg(short, long)]
    all: bool,
    /// Has no effect, since this command never asks; accepted for Docker scripts
    #[arg(short, long, hide = true)]
    force: bool,
}

impl Prune {
    /// Removes the images and shows them.
    ///
    /// # Errors
    /// When the node does not answer or reports an error, such as a disk error.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let query: &[_] = if self.all { &[("all", "true")] } else { &[] };
        let gone: ImagesRemoved =
            client.post_within("/v1/images/prune", query, &json!({}), DEADLINE).await?;
        removed::show(&gone)?;
        line(&format!("Total reclaimed space: {}", Bytes(gone.space_reclaimed)))
    }
}
