//! The images that a registry is known to have, because the registry has sent their manifests to this process.
//!
//! Garbage collection may remove the compressed layers of these images, because the layers can be downloaded
//! again. The store's table of image names cannot tell which images these are: an image that the table marks as
//! pulled may have come from another node, and may not exist in any registry.
//!
//! The set is kept only in memory. A restarted daemon may therefore keep more compressed layers than necessary,
//! but never removes a layer that cannot be downloaded again.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::Digest;

/// The digests of the manifests and indexes that a registry or a mirror has sent.
#[derive(Debug, Default)]
pub(crate) struct KnownManifests(Mutex<BTreeSet<Digest>>);

impl KnownManifests {
    fn all(&self) -> MutexGuard<'_, BTreeSet<Digest>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a registry has the image.
    pub(crate) fn add(&self, image: Digest) {
        self.all().insert(image);
    }

    /// Whether a registry is known to have the image.
    pub(crate) fn has(&self, image: Digest) -> bool {
        self.all().contains(&image)
    }

    /// Forgets all images except these.
    pub(crate) fn retain(&self, images: &BTreeSet<Digest>) {
        self.all().retain(|image| images.contains(image));
    }
}
