//! Brings the base images of builds to this node.

use swarm_images::{Digest, Error, Platform, Pull, Reference};

use super::NodeImages;
use super::messages::Named;

impl NodeImages {
    /// The image `name`, if it is ready for a build for `platform`. With `is_fresh`, a pulled one is not.
    pub(crate) fn stored_base(
        &self,
        name: &Reference,
        platform: &Platform,
        is_fresh: bool,
    ) -> Option<Digest> {
        let Named { digest, is_pulled } = Named::find(self.here(), name)?;
        (!(is_fresh && is_pulled) && self.here().has_base(digest, platform)).then_some(digest)
    }

    /// Brings the image `name` for `platform`. Names are resolved as for services.
    pub(crate) async fn base(
        &self,
        name: &Reference,
        platform: &Platform,
        how: &Pull,
    ) -> Result<Digest, Error> {
        let digest = self.resolve(name, how).await?;
        self.here().pull_base(name, digest, platform, how).await?;
        let (here, name, platform) = (self.here().clone(), name.clone(), platform.clone());
        let keep = move || here.keep_base(&name, digest, &platform).map_err(Box::new);
        // This fails only while the daemon shuts down.
        let kept = tokio::task::spawn_blocking(keep).await.unwrap_or(Ok(()));
        kept.map(|()| digest).map_err(|error| *error)
    }
}
