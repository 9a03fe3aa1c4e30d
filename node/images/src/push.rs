//! Sends an image of this node to its registry.

use std::sync::Arc;

use crate::manifest::{Document, Manifest, OCI_INDEX, OCI_MANIFEST};
use crate::pull::{Progress, blocking};
use crate::registry::{Credentials, Session};
use crate::store::{ByUser, Way};
use crate::{Digest, Error, Images, Reference};

/// Called with the progress of each blob. It must not block.
pub type Report = Arc<dyn Fn(Progress) + Send + Sync>;

/// Whether this node has received its own push: an upload has set the pushed tag between `before` and `after`.
fn is_received(before: &ByUser, after: &ByUser) -> bool {
    after.upload.is_some() && after != before
}

impl Images {
    /// Pushes the image `name` to its registry, under its tag. Blobs that the registry already has are not sent
    /// again. If this node stores only some platforms of an index, only the image for this node's platform is
    /// pushed. After the push, the image counts as pulled, unless it also has a name in another repository. The
    /// name of a pulled image is looked up in the registry, which may have a newer image by then. A push to
    /// the registry that this node serves leaves the image a loaded one.
    ///
    /// # Errors
    /// Why the push failed.
    ///
    /// # Cancel safety
    /// The registry may have received some layers, but no new tag.
    pub async fn push(
        &self,
        name: &Reference,
        credentials: Option<Credentials>,
        report: Option<Report>,
    ) -> Result<Digest, Error> {
        let own = self.find(name)?;
        let mut lease = self.lease();
        lease.add(own);
        let tagged_before = self.tag_origin(name);
        let session = self.registries().origin(name, credentials.into(), "pull,push").await?;
        let reference = name.tag().map_or_else(|| own.to_string(), str::to_owned);
        let images = self.clone();
        let (digest, document) = blocking(move || images.to_push(own)).await?;
        for (inner, manifest) in self.manifests(digest) {
            self.push_blobs(&session, &manifest, report.as_ref()).await?;
            if inner != digest {
                let kind = manifest.media_type.as_deref().unwrap_or(OCI_MANIFEST);
                let bytes = self.blobs().document("manifest", inner)?;
                session.put_manifest(&inner.to_string(), kind, &bytes).await?;
            }
        }
        let kind = match &document {
            Document::Index(index) => index.media_type.as_deref().unwrap_or(OCI_INDEX),
            Document::Manifest(manifest) => manifest.media_type.as_deref().unwrap_or(OCI_MANIFEST),
        };
        let bytes = self.blobs().document("manifest", digest)?;
        session.put_manifest(&reference, kind, &bytes).await?;
        if !is_received(&tagged_before, &self.tag_origin(name)) {
            let (images, name) = (self.clone(), name.clone());
            blocking(move || images.note_pushed(&name, own)).await?;
        }
        Ok(digest)
    }

    /// When and how a user set the tag of `name`.
    fn tag_origin(&self, name: &Reference) -> ByUser {
        name.tagged().map(|tag| self.names().by_user(&tag)).unwrap_or_default()
    }

    /// Records that the registry of `name` has the image. No tag is set, because the tag may have moved to another
    /// image during the push.
    fn note_pushed(&self, name: &Reference, digest: Digest) -> Result<(), Error> {
        // Marking the image as pulled affects all its names. Do not mark the image if it also has a name in
        // another repository, because that repository may not have the image. Bare names like `app:1` do not
        // count.
        let is_elsewhere = |(tag, image): (Reference, Digest)| {
            image == digest && !tag.is_bare() && !tag.shares_repository(name)
        };
        if self.is_pulled(digest) || self.names().tags().into_iter().any(is_elsewhere) {
            return Ok(());
        }
        self.names().add(&[(Some(name.pinned(digest)), digest)], Way::Pulled)
    }

    /// Chooses what to push: the index if all its images are stored here, or else the manifest for this node's
    /// platform.
    fn to_push(&self, digest: Digest) -> Result<(Digest, Document), Error> {
        let document = self.document(digest)?;
        let entries = match &document {
            Document::Index(index) => index.manifests.iter().map(|entry| entry.digest).collect(),
            Document::Manifest(_) => Vec::new(),
        };
        let mut parts = self.parts(digest).into_iter().chain(entries);
        let is_whole = parts.all(|part| self.blobs().size(part).is_some());
        if is_whole {
            return Ok((digest, document));
        }
        let (digest, manifest) = self.own_manifest(digest)?;
        match self.missing(digest) {
            Some((what, digest)) => Err(Error::Incomplete { what, digest }),
            None => Ok((digest, Document::Manifest(manifest))),
        }
    }

    async fn push_blobs(
        &self,
        session: &Session,
        manifest: &Manifest,
        report: Option<&Report>,
    ) -> Result<(), Error> {
        for blob in manifest.layers.iter().chain([&manifest.config]) {
            let (digest, size) = (blob.digest, blob.size);
            if !session.has_blob(digest).await? {
                session.upload(digest, size, &|| self.serve(digest, 0)).await?;
            }
            if let Some(report) = report {
                report(Progress { digest, done: size, size });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use swarm_model::units::Timestamp;

    use super::*;

    #[test]
    fn only_an_upload_during_a_push_shows_that_this_node_is_the_registry() {
        let tagged = |millis| ByUser { at: Some(Timestamp::from_millis(millis)), upload: None };
        let uploaded = |millis| ByUser { upload: "app:1".parse().ok(), ..tagged(millis) };
        assert!(is_received(&tagged(1), &uploaded(2)));
        assert!(is_received(&uploaded(1), &uploaded(2)));
        assert!(!is_received(&uploaded(1), &uploaded(1)));
        assert!(!is_received(&tagged(1), &tagged(2)));
    }
}
