//! Stores the signatures of an image as one more blob of that image. All calls block on the disk.

use super::artifact::{Artifact, CONTENT_MAX, ENTRIES_MAX};
use super::set::{SIGNATURES_BYTES_MAX, Signature, SignatureSet};
use crate::{Digest, Error, Images};

impl Images {
    /// The document with the signatures that this node has of `image`.
    pub fn signatures(&self, image: Digest) -> Option<Vec<u8>> {
        self.blobs().document("signature", self.names().signatures(image)?).ok()
    }

    /// Adds the signatures in a `document` from [`Self::signatures`]. Anything else is ignored.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn add_signatures(&self, image: Digest, document: &[u8]) -> Result<(), Error> {
        self.keep_signatures(image, None, SignatureSet::read(image, document))
    }

    /// Like [`Self::add_signatures`], for a stored blob that may be such a document.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn adopt_signatures(&self, blob: Digest) -> Result<(), Error> {
        let bytes = self.small_blob(blob, SIGNATURES_BYTES_MAX as u64).unwrap_or_default();
        let Some(set) = SignatureSet::decode(&bytes) else { return Ok(()) };
        self.keep_signatures(set.image, None, set.signatures)
    }

    /// Adds the signatures that cosign has listed in the stored manifest or index `list`.
    pub(crate) fn adopt_artifact(&self, image: Digest, list: Digest) -> Result<(), Error> {
        let read = |it| Artifact::read(&self.blobs().document("manifest", it).unwrap_or_default());
        let manifests = read(list).manifests().into_iter().chain([list]);
        let listed = manifests.flat_map(|it| read(it).signatures()).take(ENTRIES_MAX);
        let found = listed.filter_map(|(blob, one)| {
            Some(Signature { content: self.small_blob(blob, CONTENT_MAX)?.into(), ..one })
        });
        self.keep_signatures(image, None, found.collect())
    }

    fn small_blob(&self, blob: Digest, most: u64) -> Option<Vec<u8>> {
        self.blobs().size(blob).filter(|size| *size <= most)?;
        self.blobs().document("signature", blob).ok()
    }

    pub(super) fn stored_signatures(&self, image: Digest) -> Vec<Signature> {
        SignatureSet::read(image, &self.signatures(image).unwrap_or_default())
    }

    /// Adds signatures durably. Only a `verified` one can displace stored ones, so a flood stops no service.
    pub(super) fn keep_signatures(
        &self,
        image: Digest,
        verified: Option<Signature>,
        others: Vec<Signature>,
    ) -> Result<(), Error> {
        let _turn = self.names().signatures_turn();
        let stored = self.stored_signatures(image);
        let all = verified.into_iter().chain(stored.iter().chain(&others).cloned());
        let set = SignatureSet::of(image, all.collect());
        let dropped = others.iter().filter(|it| !set.signatures.contains(it)).count();
        if dropped > 0 {
            tracing::warn!(%image, dropped, "the image has too many signatures to store more");
        }
        if set.signatures == stored {
            return Ok(());
        }
        self.need_writes("store a signature")?;
        let (bytes, mut lease) = (set.encode(), self.lease());
        let blob = Digest::of(&bytes);
        lease.add(image);
        lease.add(blob);
        self.keep_document(&bytes)?;
        self.blobs().sync()?;
        self.names().set_signatures(image, blob)
    }
}
