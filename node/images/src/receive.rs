//! Receives images part by part, in the order of a push to a registry: first the blobs, then the manifest.

use std::io::{self, Read};
use std::path::Path;

use crate::manifest::Document;
use crate::signatures::signed_by_tag;
use crate::store::{ByUser, Way};
use crate::{Digest, Error, Images, Reference};

impl Images {
    /// The size of a blob; `None` if it is not stored here.
    pub fn blob_size(&self, digest: Digest) -> Option<u64> {
        self.blobs().size(digest)
    }

    /// Links or copies the blob `digest` into `dir`, and for an image its other intact blobs.
    ///
    /// # Errors
    /// Those of the disk.
    pub fn link_blobs(&self, digest: Digest, dir: &Path) -> io::Result<()> {
        let mut lease = self.lease();
        lease.add(digest);
        for part in self.parts(digest) {
            let (from, to) = (self.blobs().path(part), dir.join(part.hex()));
            if from.exists() && !to.exists() && !self.blobs().discard_damaged(part) {
                std::fs::hard_link(&from, &to)
                    .or_else(|_other_disk| std::fs::copy(&from, &to).map(drop))?;
            }
        }
        Ok(())
    }

    /// Stores a blob, and returns its digest and size. If no image references the blob, the blob is removed after
    /// an hour.
    ///
    /// # Errors
    /// When `content` or the disk fails. Nothing is stored in that case.
    pub fn receive_blob(&self, content: &mut dyn Read) -> Result<(Digest, u64), Error> {
        self.need_writes("receive an image")?;
        let mut writer = self.blobs().writer()?;
        io::copy(content, &mut writer).map_err(Error::io("write", &writer.path))?;
        writer.finish("blob", None)
    }

    /// Gives the names `tags` to the image whose manifest or index is the stored blob `digest`. The image then
    /// counts as loaded rather than pulled.
    ///
    /// The first tag identifies the upload. The image also takes over the tags of earlier uploads with the same
    /// first tag, because clients may reach one registry through several addresses.
    ///
    /// # Errors
    /// [`Error::Incomplete`] if a part of the image is not stored here.
    pub fn receive_image(&self, digest: Digest, tags: &[Reference]) -> Result<(), Error> {
        self.need_writes("receive an image")?;
        let mut lease = self.lease();
        lease.add(digest);
        // Parse the manifest or index first to report why it is invalid. `Self::missing` would only report it as
        // absent.
        let _valid: Document = self.document(digest)?;
        if let Some((what, digest)) = self.missing(digest) {
            return Err(Error::Incomplete { what, digest });
        }
        self.blobs().sync()?;
        if let Some(image) = tags.first().and_then(Reference::tag).and_then(signed_by_tag) {
            self.adopt_artifact(image, digest)?;
        }
        let by_user = ByUser { upload: tags.first().cloned(), ..self.by_user() };
        let is_earlier = |tag: &Reference| {
            by_user.upload.is_some() && self.names().by_user(tag).upload == by_user.upload
        };
        let all = self.names().tags().into_keys().filter(is_earlier).chain(tags.iter().cloned());
        let names: Vec<_> = all.map(|tag| (Some(tag), digest)).collect();
        self.names().add(&names, Way::Loaded(by_user))
    }
}
