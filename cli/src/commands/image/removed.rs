//! Prints removed images in the format of Docker.

use std::time::Duration;

use swarm_native::types::ImagesRemoved;

use crate::exit::Failure;
use crate::output::line;

/// Time limit for the node to remove the images. It is long because an image can contain many files.
pub(super) const DEADLINE: Duration = Duration::from_secs(900);

/// Prints a line for each removed name and image.
pub(super) fn show(removed: &ImagesRemoved) -> Result<(), Failure> {
    removed.untagged.iter().try_for_each(|name| line(&format!("Untagged: {name}")))?;
    removed.deleted.iter().try_for_each(|id| line(&format!("Deleted: {id}")))
}
