//! Sends an image of this node to its registry.

use std::fmt;
use std::sync::Arc;

use serde_json::Value;

use crate::manifest::{Descriptor, Document, Index, OCI_INDEX, OCI_MANIFEST};
use crate::pull::{Borrowed, Progress, Pull, blocking, read};
use crate::registry::{Login, Session};
use crate::store::{ByUser, Way};
use crate::{Digest, Error, Images, Reference};

/// Called with the progress of each blob. It must not block.
pub type Report = Arc<dyn Fn(Progress) + Send + Sync>;

/// Settings of a push.
#[derive(Clone, Default)]
pub struct Push {
    /// The login for the registry that gets the image.
    pub login: Login,
    /// Gets the progress.
    pub progress: Option<Report>,
    /// How parts that this node lacks are pulled from [`Images::source_of`] the image.
    pub source: Pull,
}

impl fmt::Debug for Push {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Push").field("source", &self.source).finish_non_exhaustive()
    }
}

/// A pushed image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pushed {
    /// Its digest in the registry.
    pub digest: Digest,
    /// Names the platforms or signatures that were left out, and says why.
    pub warning: Option<String>,
}

/// Why a manifest was not pushed.
enum Unsent {
    /// A part of it is not available. Other platforms may be.
    Source(Error),
    /// The registry has failed.
    Target(Error),
}

/// A push in progress.
struct Upload<'a> {
    images: &'a Images,
    session: Session,
    parts: Borrowed<'a>,
    progress: Option<Report>,
}

/// Whether this node has received its own push: an upload has set the pushed tag between `before` and `after`.
fn is_received(before: &ByUser, after: &ByUser) -> bool {
    after.upload.is_some() && after != before
}

impl Images {
    /// Pushes the image `name` to its registry, under its tag. Blobs that the registry already has are not sent
    /// again. Platforms that this node lacks are fetched from the image's source, or else left out with a warning.
    /// After the push, the image counts as pulled, except under its names in other repositories. The
    /// name of a pulled image is looked up in the registry, which may have a newer image by then. A push to
    /// the registry that this node serves leaves the image a loaded one.
    ///
    /// # Errors
    /// Why the push failed.
    ///
    /// # Cancel safety
    /// The registry may have received some layers, but no new tag.
    pub async fn push(&self, name: &Reference, how: &Push) -> Result<Pushed, Error> {
        let own = self.find(name)?;
        let mut lease = self.lease();
        lease.add(own);
        let (tagged_before, source) = (self.tag_origin(name), self.source_of(name));
        let mut upload = Upload {
            images: self,
            session: self.registries().origin(name, how.login.clone(), "pull,push").await?,
            parts: Borrowed::new(self, &source, &how.source).await?,
            progress: how.progress.clone(),
        };
        let pushed = Box::pin(upload.image(own, name.tag())).await;
        upload.parts.release().await;
        let mut pushed = pushed?;
        if self.names().signatures(own).is_some() {
            pushed.warning = match pushed.warning.take() {
                Some(reduced) => {
                    Some(format!("{reduced}; its signatures do not cover the new digest"))
                }
                None => {
                    let failure = Box::pin(self.push_signatures(&upload.session, own)).await.err();
                    failure.map(|it| format!("the image was pushed without its signatures: {it}"))
                }
            };
        }
        if !is_received(&tagged_before, &self.tag_origin(name)) {
            let (images, name) = (self.clone(), name.clone());
            blocking(move || images.note_pushed(&name, own)).await?;
        }
        Ok(pushed)
    }

    /// The name under which the image `name` came to this node; `name` itself if that is not known.
    pub fn source_of(&self, name: &Reference) -> Reference {
        let known = self.find(name).ok().and_then(|digest| self.names().images().remove(&digest));
        known.and_then(|known| known.source).unwrap_or_else(|| name.clone())
    }

    /// When and how a user set the tag of `name`.
    fn tag_origin(&self, name: &Reference) -> ByUser {
        name.tagged().map(|tag| self.names().by_user(&tag)).unwrap_or_default()
    }

    /// Records that the registry of `name` has the image. No tag is set, because the tag may have moved to another
    /// image during the push.
    fn note_pushed(&self, name: &Reference, digest: Digest) -> Result<(), Error> {
        // Marking the image as pulled affects all its names. Mark only this repository if the image has a name
        // in another one, which may not have the image. Bare names like `app:1` do not count.
        let is_elsewhere = |(tag, image): (Reference, Digest)| {
            image == digest && !tag.is_bare() && !tag.shares_repository(name)
        };
        if self.is_pulled(digest) {
            return Ok(());
        }
        if self.names().tags().into_iter().any(is_elsewhere) {
            return self.names().add_push(name, digest);
        }
        self.names().add(&[(Some(name.pinned(digest)), digest)], Way::Pulled)
    }
}

/// Whether an entry of an index is an image, and not an attestation.
fn is_image(entry: &Descriptor) -> bool {
    entry.platform.as_ref().is_none_or(|platform| platform.os != "unknown")
}

/// The index `bytes` with only the manifests `kept`. All other fields stay.
fn reduced(bytes: &[u8], kept: &[Digest]) -> Vec<u8> {
    let mut index: Value = serde_json::from_slice(bytes).unwrap_or_default();
    if let Some(entries) = index.get_mut("manifests").and_then(Value::as_array_mut) {
        entries.retain(|entry| kept.iter().any(|digest| entry["digest"] == digest.to_string()));
    }
    index.to_string().into_bytes()
}

impl Upload<'_> {
    /// Pushes the image `digest`, and sets the tag last.
    async fn image(&mut self, digest: Digest, tag: Option<&str>) -> Result<Pushed, Error> {
        let bytes = self.parts.manifest(digest).await?;
        let (bytes, warning) = match read(digest, &bytes)? {
            Document::Index(index) => self.platforms(&index, bytes).await?,
            Document::Manifest(_) => match self.blobs(digest).await {
                Ok(bytes) => (bytes, None),
                Err(Unsent::Source(error) | Unsent::Target(error)) => return Err(error),
            },
        };
        Ok(Pushed { digest: self.document(&bytes, tag).await?, warning })
    }

    /// Pushes the manifests of an index. Returns the document that lists the pushed ones, and a warning if a
    /// platform is missing.
    async fn platforms(
        &mut self,
        index: &Index,
        bytes: Vec<u8>,
    ) -> Result<(Vec<u8>, Option<String>), Error> {
        let (mut kept, mut lost, mut failure) = (Vec::<Digest>::new(), Vec::<String>::new(), None);
        for entry in &index.manifests {
            let sent = self.entry(entry.digest).await;
            self.parts.release().await;
            match sent {
                Ok(()) => kept.extend(is_image(entry).then_some(entry.digest)),
                Err(Unsent::Target(error)) => return Err(error),
                Err(Unsent::Source(error)) => {
                    let name = entry.platform.as_ref().map(ToString::to_string);
                    let name = name.unwrap_or_else(|| entry.digest.to_string());
                    lost.extend(is_image(entry).then_some(name));
                    failure.get_or_insert(error);
                }
            }
        }
        let Some(error) = failure else { return Ok((bytes, None)) };
        let bytes = match kept.as_slice() {
            [] => return Err(error),
            [only] => self.parts.manifest(*only).await?,
            several => reduced(&bytes, several),
        };
        let lost = if lost.is_empty() { "its attestations".to_owned() } else { lost.join(", ") };
        let warning = format!(
            "the image was pushed without {lost}, and so has another digest: no node has these \
             parts, and {error}"
        );
        Ok((bytes, Some(warning)))
    }

    /// Pushes one manifest of an index. A manifest that only the registry has is not fetched.
    #[expect(clippy::result_large_err, reason = "one copy for each request to a registry")]
    async fn entry(&mut self, digest: Digest) -> Result<(), Unsent> {
        let is_here = self.images.blobs().size(digest).is_some();
        if !is_here && self.session.has_manifest(digest).await.map_err(Unsent::Target)? {
            return Ok(());
        }
        let bytes = self.blobs(digest).await?;
        self.document(&bytes, None).await.map(drop).map_err(Unsent::Target)
    }

    /// Pushes the blobs of the manifest `digest`, and returns the manifest.
    #[expect(clippy::result_large_err, reason = "one copy for each request to a registry")]
    async fn blobs(&mut self, digest: Digest) -> Result<Vec<u8>, Unsent> {
        let bytes = self.parts.manifest(digest).await.map_err(Unsent::Source)?;
        let Document::Manifest(manifest) = read(digest, &bytes).map_err(Unsent::Source)? else {
            let why = "it is an index within an index".to_owned();
            return Err(Unsent::Source(Error::BadDocument { what: "manifest", digest, why }));
        };
        let (images, mut blobs) = (self.images, manifest.layers);
        // Registries do not store the base layers of Windows. An archive may have brought them nevertheless.
        blobs.retain(|blob| {
            let kinds = [".foreign.", ".nondistributable."];
            !kinds.iter().any(|kind| blob.media_type.contains(kind))
                || images.blobs().size(blob.digest).is_some()
        });
        blobs.push(manifest.config);
        for blob in blobs {
            let (digest, size) = (blob.digest, blob.size);
            if !self.session.has_blob(digest).await.map_err(Unsent::Target)? {
                self.parts.blob(&blob).await.map_err(Unsent::Source)?;
                let content = || images.serve(digest, 0);
                self.session.upload(digest, size, &content).await.map_err(Unsent::Target)?;
            }
            if let Some(progress) = &self.progress {
                progress(Progress { digest, done: size, size });
            }
        }
        Ok(bytes)
    }

    /// Pushes a manifest or an index under `tag`, or else under its digest.
    async fn document(&self, bytes: &[u8], tag: Option<&str>) -> Result<Digest, Error> {
        let digest = Digest::of(bytes);
        let kind = match read(digest, bytes)? {
            Document::Index(index) => index.media_type.unwrap_or(OCI_INDEX.to_owned()),
            Document::Manifest(manifest) => manifest.media_type.unwrap_or(OCI_MANIFEST.to_owned()),
        };
        let reference = tag.map_or_else(|| digest.to_string(), str::to_owned);
        self.session.put_manifest(&reference, &kind, bytes).await.map(|()| digest)
    }
}

#[cfg(test)]
mod tests {
    use swarm_model::units::Timestamp;

    use super::*;

    #[test]
    fn only_an_upload_during_a_push_shows_that_this_node_is_the_registry() {
        let tagged =
            |millis| ByUser { at: Some(Timestamp::from_millis(millis)), ..ByUser::default() };
        let uploaded = |millis| ByUser { upload: "app:1".parse().ok(), ..tagged(millis) };
        assert!(is_received(&tagged(1), &uploaded(2)));
        assert!(is_received(&uploaded(1), &uploaded(2)));
        assert!(!is_received(&uploaded(1), &uploaded(1)));
        assert!(!is_received(&tagged(1), &tagged(2)));
    }
}
