//! Replaces damaged layers.

use super::{Pull, blocking};
use crate::scrub::Damage;
use crate::{Error, Images};

impl Images {
    /// Unpacks a damaged layer again, from the local blob. If that blob is missing or damaged, it is downloaded
    /// with the settings in `how`. Running tasks keep using the damaged layer until they end.
    ///
    /// # Errors
    /// When the layer cannot be replaced. The damaged layer stays in use.
    ///
    /// # Cancel safety
    /// Cancelling has the same effect as an error.
    pub async fn renew(&self, damage: &Damage, how: &Pull) -> Result<(), Error> {
        self.need_writes("replace a damaged layer")?;
        let layer = damage.layer.clone();
        let (Some(name), Some(blob)) = (&damage.image, &damage.blob) else {
            // No image needs the layer.
            return self.layers().retire(&layer);
        };
        let mut job = self.job(name, how).await?;
        job.lease.add(blob.digest);
        // The blob may be damaged as well. In that case, the first attempt removes the blob, and the second one
        // downloads it.
        for may_repeat in [true, false] {
            if self.blobs().size(blob.digest).is_none() {
                let (images, wanted) = (self.clone(), blob.clone());
                blocking(move || images.room_for(&[wanted])).await?;
                job.blob("layer", blob).await?;
            }
            let (images, old) = (self.clone(), layer.clone());
            let digest = name.digest().expect("`Damage::image` has a digest");
            let unpacked = blocking(move || {
                images.layers().retire(&old)?;
                let unpacked = images.image(digest);
                if unpacked.is_err() {
                    images.layers().restore(&old)?;
                }
                unpacked
            });
            match unpacked.await {
                Err(Error::Incomplete { .. }) if may_repeat => {}
                unpacked => return unpacked.map(drop),
            }
        }
        Ok(())
    }
}
