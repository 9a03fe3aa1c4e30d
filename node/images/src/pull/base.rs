//! Downloads the base image of a build. Unlike a container, a build needs the compressed layers, because they
//! become layers of the new image. A build may also need the layers of another platform.

use super::documents::Kind;
use super::{Pull, blocking};
use crate::manifest::{Document, Manifest};
use crate::store::Way;
use crate::{Digest, Error, Images, Platform, Reference};

impl Images {
    /// The digest of the manifest for `platform` in the stored index `digest`. If `digest` is already a manifest,
    /// it is returned unchanged.
    fn entry_for(&self, digest: Digest, platform: &Platform) -> Result<Digest, Error> {
        let Document::Index(index) = self.document(digest)? else { return Ok(digest) };
        let suiting = index.suiting(platform);
        let stored = suiting.iter().find(|entry| self.blobs().size(entry.digest).is_some());
        stored.or(suiting.first()).map(|entry| entry.digest).ok_or_else(|| {
            let offered: Vec<_> = index.platforms().iter().map(Platform::to_string).collect();
            let why = format!("it has no image for {platform}, only for {}", offered.join(", "));
            Error::BadDocument { what: "index", digest, why }
        })
    }

    /// The stored manifest of the image `digest`. If `digest` is an index, returns its manifest for `platform`.
    pub(crate) fn manifest_for(
        &self,
        digest: Digest,
        platform: &Platform,
    ) -> Result<Manifest, Error> {
        match self.document(self.entry_for(digest, platform)?)? {
            Document::Manifest(manifest) => Ok(manifest),
            Document::Index(_) => Err(Error::BadDocument {
                what: "index",
                digest,
                why: "it lists another index".to_owned(),
            }),
        }
    }

    /// Whether all blobs of the image `digest` for `platform` are stored here.
    pub fn has_base(&self, digest: Digest, platform: &Platform) -> bool {
        self.entry_for(digest, platform).is_ok_and(|entry| self.missing(entry).is_none())
    }

    /// Downloads the missing blobs of the image `name` for `platform`. `digest` is the result of resolving `name`.
    ///
    /// # Errors
    /// Why the download failed. Downloaded parts are kept.
    ///
    /// # Cancel safety
    /// If the future is dropped, the parts that were already downloaded are kept.
    pub async fn pull_base(
        &self,
        name: &Reference,
        digest: Digest,
        platform: &Platform,
        how: &Pull,
    ) -> Result<(), Error> {
        let mut job = self.job(name, how).await?;
        job.lease.add(digest);
        job.document(Kind::Manifest, digest).await?;
        job.document(Kind::Manifest, self.entry_for(digest, platform)?).await?;
        let Manifest { config, mut layers, .. } = self.manifest_for(digest, platform)?;
        job.document(Kind::Configuration, config.digest).await?;
        layers.retain(|layer| self.blobs().size(layer.digest).is_none());
        let (images, wanted) = (self.clone(), layers.clone());
        blocking(move || images.room_for(&wanted)).await?;
        for layer in &layers {
            job.blob("layer", layer).await?;
        }
        Ok(())
    }

    /// Gives a downloaded base image its name, as a pull does. An image for another platform gets no name, because
    /// no container could start from that image.
    ///
    /// # Errors
    /// When the disk cannot be written.
    pub fn keep_base(
        &self,
        name: &Reference,
        digest: Digest,
        platform: &Platform,
    ) -> Result<(), Error> {
        if self.settings().platform.suits(platform).is_none()
            || self.find(name).ok() == Some(digest) && self.names().images().contains_key(&digest)
        {
            return Ok(());
        }
        self.blobs().sync()?;
        let way = if self.confirmed().has(digest) { Way::Pulled } else { Way::Copied };
        self.names().add(&[(Some(name.clone()), digest)], way)
    }
}
