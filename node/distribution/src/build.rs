//! Finds or pulls the base images of builds.

use swarm_images::{Digest, Error, Platform, Pull, Reference};

use crate::NodeImages;
use crate::messages::Named;

impl NodeImages {
    /// The digest of the image `name`, if all its blobs for `platform` are stored. If `is_fresh` is set, images
    /// that came from a registry are ignored.
    pub fn stored_base(
        &self,
        name: &Reference,
        platform: &Platform,
        is_fresh: bool,
    ) -> Option<Digest> {
        let Named { digest, is_pulled } = Named::find(self.here(), name)?;
        (!(is_fresh && is_pulled) && self.here().has_base(digest, platform)).then_some(digest)
    }

    /// Pulls the image `name` for `platform`. The name is resolved to a digest in the same way as the image name
    /// of a service.
    pub async fn base(
        &self,
        name: &Reference,
        platform: &Platform,
        how: &Pull,
    ) -> Result<Digest, Error> {
        let (digest, _warning) = self.resolve(name, how, None).await?;
        self.here().pull_base(name, digest, platform, how).await?;
        let (here, name, platform) = (self.here().clone(), name.clone(), platform.clone());
        let keep = move || here.keep_base(&name, digest, &platform).map_err(Box::new);
        // The blocking task fails to finish only while the daemon shuts down.
        let kept = tokio::task::spawn_blocking(keep).await.unwrap_or(Ok(()));
        kept.map(|()| digest).map_err(|error| *error)
    }
}
