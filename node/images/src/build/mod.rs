//! What a build needs from the store: base images, new layers, a cache of steps, and the finished image.

mod cache;
mod draft;
pub(crate) mod inline;
#[cfg(test)]
mod tests;
mod writer;

use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

pub use cache::CACHE_AGE;
pub use draft::{Draft, Layer, StepResult};
pub use inline::InlineCache;
pub use writer::LayerWriter;

pub use crate::digest::Hasher;
use crate::manifest::{Descriptor, Manifest, OCI_CONFIG, OCI_MANIFEST};
use crate::store::{Lease, Way};
use crate::{Digest, Error, Images, Platform, Reference, Root};

/// One build's handle to the store. The handle holds a lease on every image and layer that its methods return,
/// which protects them from removal.
#[derive(Debug)]
pub struct Workspace {
    images: Images,
    lease: Mutex<Lease>,
}

impl Images {
    /// Begins a build.
    ///
    /// # Errors
    /// [`Error::ReadOnly`].
    pub fn workspace(&self) -> Result<Workspace, Error> {
        self.need_writes("build an image")?;
        Ok(Workspace { images: self.clone(), lease: Mutex::new(self.lease()) })
    }
}

impl Workspace {
    fn lease(&self) -> MutexGuard<'_, Lease> {
        self.lease.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The platform of this node.
    pub fn platform(&self) -> Platform {
        self.images.settings().platform.clone()
    }

    /// The stored image `digest`. If `digest` is an index, returns its image for `platform`.
    ///
    /// # Errors
    /// When a part of the image is missing or damaged.
    pub fn base(&self, digest: Digest, platform: &Platform) -> Result<Draft, Error> {
        self.lease().add(digest);
        let manifest = self.images.manifest_for(digest, platform)?;
        let config = self.images.blobs().document("configuration", manifest.config.digest)?;
        let mut draft = Draft::read(&manifest, &config).map_err(|why| Error::BadDocument {
            what: "configuration",
            digest: manifest.config.digest,
            why,
        })?;
        if draft.platform.os.is_empty() {
            draft.platform = platform.clone();
        }
        Ok(draft)
    }

    /// Unpacks `layers`, the lowest one first. Returns their directories, the top one first, and the owner and
    /// mode of `/`.
    ///
    /// # Errors
    /// The same as for [`Images::image`].
    pub fn unpack(&self, layers: &[Layer]) -> Result<(Vec<PathBuf>, Root), Error> {
        let (blobs, diff_ids): (Vec<_>, Vec<_>) =
            layers.iter().map(|it| (it.blob.clone(), it.diff_id)).unzip();
        // Use a separate lease, so that other build stages do not have to wait while this stage unpacks.
        let mut lease = self.images.lease();
        let open = |blob: &Descriptor| self.images.blobs().reader("layer", blob.digest);
        let stack = self.images.stack(&blobs, &diff_ids, &mut lease, open)?;
        self.lease().extend(&lease);
        Ok(stack)
    }

    /// Begins a new layer.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn writer(&self) -> Result<LayerWriter<'_>, Error> {
        LayerWriter::new(self.images.blobs(), &self.lease)
    }

    /// The result of an earlier step with this key, if its layer is still stored.
    pub fn cached(&self, key: Digest, now: SystemTime) -> Option<StepResult> {
        self.usable(self.images.cached_step(key, now)?)
    }

    /// Returns `made` if its layer is still stored, and takes a lease on that layer.
    pub fn usable(&self, made: StepResult) -> Option<StepResult> {
        let Some(layer) = &made.layer else { return Some(made) };
        layer.keep(&mut self.lease());
        (self.images.blobs().size(layer.blob.digest) == Some(layer.blob.size)).then_some(made)
    }

    /// Stores the result of a step for later builds.
    pub fn remember(&self, key: Digest, made: &StepResult) {
        if let Err(error) = self.images.cache_step(key, made) {
            tracing::warn!(%error, "cannot cache a build step");
        }
    }

    /// Stores the image durably, and gives it the names `tags`. The store records the image's origin as loaded,
    /// like an image from a file, rather than pulled from a registry.
    ///
    /// # Errors
    /// When the image has too many layers, a layer is missing, or the disk fails. No image is created in that
    /// case.
    pub fn commit(&self, draft: &Draft, tags: &[Reference]) -> Result<Digest, Error> {
        let document = |kind: &str, bytes: &[u8]| {
            self.lease().add(Digest::of(bytes));
            Ok::<_, Error>(Descriptor::new(
                kind,
                self.images.blobs().put(bytes)?,
                bytes.len() as u64,
            ))
        };
        crate::contents::check_count(draft.layers.iter().map(|layer| layer.diff_id))?;
        let manifest = Manifest {
            schema_version: 2,
            media_type: Some(OCI_MANIFEST.to_owned()),
            config: document(OCI_CONFIG, &draft.write())?,
            layers: draft.layers.iter().map(|layer| layer.blob.clone()).collect(),
        };
        let manifest = serde_json::to_vec(&manifest).expect("serializes to JSON");
        let digest = document(OCI_MANIFEST, &manifest)?.digest;
        if let Some((what, digest)) = self.images.missing(digest) {
            return Err(Error::Incomplete { what, digest });
        }
        self.images.blobs().sync()?;
        let mut names: Vec<_> = tags.iter().map(|tag| (Some(tag.clone()), digest)).collect();
        names.extend(tags.is_empty().then_some((None, digest)));
        self.images.names().add(&names, Way::Loaded(self.images.by_user())).map(|()| digest)
    }
}
