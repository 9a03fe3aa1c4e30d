//! Fetches the parts of an image that a push needs and this node lacks, such as the layers of other platforms.
//! The node does not keep them.

use std::collections::BTreeSet;

use futures::future::FutureExt as _;

use super::documents::Kind;
use super::in_flight::Unfinished;
use super::{Job, Pull, blocking};
use crate::manifest::Descriptor;
use crate::{Digest, Error, Images, Reference};

/// The parts of one image, from this node or from the image's source.
pub(crate) struct Borrowed<'a> {
    job: Job<'a>,
    fetched: BTreeSet<Digest>,
    /// Whether the source has failed in a way that the next part would only repeat.
    has_failed: bool,
}

impl<'a> Borrowed<'a> {
    /// Missing parts come from the other nodes in `how`, or from the repository of `source`.
    pub(crate) async fn new(
        images: &'a Images,
        source: &'a Reference,
        how: &'a Pull,
    ) -> Result<Self, Error> {
        let job = images.job(source, how).await?;
        Ok(Self { job, fetched: BTreeSet::new(), has_failed: false })
    }

    fn noted<T>(&mut self, result: Result<T, Error>) -> Result<T, Error> {
        self.has_failed = !matches!(result, Ok(_) | Err(Error::NotThere { .. }));
        result
    }

    /// A manifest. It is not stored, because a stored manifest would keep its layers on this node.
    pub(crate) async fn manifest(&mut self, digest: Digest) -> Result<Vec<u8>, Error> {
        let stored = self.job.stored(Kind::Manifest, digest).await;
        if stored.is_ok() || self.has_failed {
            return stored;
        }
        let fetched = self.job.fetch_document(Kind::Manifest, digest).boxed().await;
        self.noted(fetched)
    }

    /// Makes a blob available in the store until the next [`Self::release`].
    pub(crate) async fn blob(&mut self, blob: &Descriptor) -> Result<(), Error> {
        let images = self.job.images.clone();
        self.job.lease.add(blob.digest);
        if images.blobs().size(blob.digest).is_some() {
            return Ok(());
        }
        if self.has_failed {
            return Err(Error::Incomplete { what: "layer", digest: blob.digest });
        }
        images.need_writes("fetch a layer")?;
        let _unfinished = Unfinished(images.arrivals().of(blob.digest));
        let wanted = [blob.clone()];
        blocking(move || images.room_for(&wanted)).await?;
        self.fetched.insert(blob.digest);
        let fetched = self.job.blob("layer", blob).boxed().await;
        self.noted(fetched)
    }

    /// Removes the fetched blobs, unless an image of this node needs them.
    pub(crate) async fn release(&mut self) {
        let (images, fetched) = (self.job.images.clone(), std::mem::take(&mut self.fetched));
        self.job.lease = images.lease();
        if !fetched.is_empty()
            && let Err(error) = blocking(move || images.free_parts(&fetched)).await
        {
            tracing::debug!(%error, "the layers of a push stay until the next garbage collection");
        }
    }
}
