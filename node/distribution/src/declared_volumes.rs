//! The directories that the images of running services declare with `VOLUME`, for a report on all services.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;
use std::time::Duration;

use futures::future::join_all;
use swarm_images::{Login, Reference};
use tokio::time::timeout;

use crate::NodeImages;

/// How long a report waits for the configurations of images that this node does not have.
const PATIENCE: Duration = Duration::from_secs(1);
/// Maximum number of images that one report looks up. Later reports look up the others.
const ASKED_MAX: usize = 32;

/// Directories by image name.
pub(crate) type Declared = BTreeMap<String, BTreeSet<String>>;

impl NodeImages {
    /// The directories of `images`, which tasks run on some node. An image is left out if no node answers in time.
    pub async fn declared_volumes(&self, images: BTreeSet<String>) -> Declared {
        let cache = || self.0.declared.lock().unwrap_or_else(PoisonError::into_inner);
        let mut known = cache().clone();
        known.retain(|image, _| images.contains(image));
        let mut asked = Vec::new();
        for image in images.into_iter().filter(|it| !known.contains_key(it)).take(ASKED_MAX) {
            asked.push(self.look_up_volumes(image));
        }
        known.extend(join_all(asked).await.into_iter().flatten());
        cache().clone_from(&known);
        known
    }

    async fn look_up_volumes(&self, image: String) -> Option<(String, BTreeSet<String>)> {
        let name: Reference = image.parse().ok()?;
        let how = self.pull_as(&name, Login::Nobody);
        let defaults = timeout(PATIENCE, Box::pin(self.here().defaults(&name, &how))).await;
        Some((image, defaults.ok()?.ok()?.volumes))
    }
}
