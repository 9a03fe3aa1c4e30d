//! `swarm image rm`: removes images.

use clap::Args;
use swarm_native::types::ImagesRemoved;

use super::removed;
use crate::client::Client;
use crate::exit::{Failure, for_each};

/// Remove images from this node
///
/// Given a name, the command removes that name, and removes the image once it has no names left. Given an id, the
/// command removes the image with all its names.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  swarm image rm app:1")]
pub(crate) struct Rm {
    /// Names or ids
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
    /// Ignore images that are not on this node
    #[arg(short, long)]
    force: bool,
}

impl Rm {
    /// Removes the images and shows what was removed.
    ///
    /// # Errors
    /// The first failure, like "not found" or "a service needs it". The other images are still removed.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        for_each(&self.images, async |image| {
            match client.remove::<ImagesRemoved>("/v1/images", &[("name", &image)]).await {
                Err(failure) if self.force && failure.is_not_found() => Ok(()),
                gone => removed::show(&gone?),
            }
        })
        .await
    }
}
