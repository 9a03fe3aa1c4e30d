//! The parts of images: reads manifests and configurations from the store, and finds missing parts.

use std::collections::BTreeSet;

use crate::config::ConfigFile;
use crate::manifest::{Descriptor, Document, Index, Manifest};
use crate::{Digest, Error, ImageConfig, Images, Platform};

/// Maximum number of layers for overlayfs. The kernel refuses to mount more.
const LAYERS_MAX: usize = 500;

/// Pairs each layer's digest with a digest of all layers below it.
pub(crate) fn stacked(diff_ids: &[Digest]) -> impl Iterator<Item = (Digest, Digest)> {
    let mut on = Digest::of(b"");
    diff_ids.iter().map(move |diff_id| {
        let below = on;
        on = Digest::of(format!("{on} {diff_id}").as_bytes());
        (*diff_id, below)
    })
}

/// Refuses an image with more distinct layers than the kernel can stack.
pub(crate) fn check_count(diff_ids: impl Iterator<Item = Digest>) -> Result<(), Error> {
    match diff_ids.collect::<BTreeSet<_>>().len() {
        count if count > LAYERS_MAX => Err(Error::TooManyLayers { count, most: LAYERS_MAX }),
        _few => Ok(()),
    }
}

fn read_config(digest: Digest, bytes: &[u8]) -> Result<ConfigFile, Error> {
    ConfigFile::read(bytes).map_err(|error| {
        let why = format!("it is not for a container image: {error}");
        Error::BadDocument { what: "configuration", digest, why }
    })
}

impl Images {
    /// Reads a manifest or index from the store.
    pub(crate) fn document(&self, digest: Digest) -> Result<Document, Error> {
        let bytes = self.blobs().document("manifest", digest)?;
        let refused = |why| Error::BadDocument { what: "manifest", digest, why };
        Document::read(&bytes).map_err(refused)
    }

    /// The manifest for this node's platform.
    pub(crate) fn own_manifest(&self, digest: Digest) -> Result<(Digest, Manifest), Error> {
        let index = match self.document(digest)? {
            Document::Manifest(manifest) => return Ok((digest, manifest)),
            Document::Index(index) => index,
        };
        let suiting = index.suiting(&self.settings().platform);
        for entry in &suiting {
            if self.blobs().size(entry.digest).is_some()
                && let Document::Manifest(manifest) = self.document(entry.digest)?
            {
                return Ok((entry.digest, manifest));
            }
        }
        match suiting.first() {
            Some(entry) => Err(Error::Incomplete { what: "manifest", digest: entry.digest }),
            None => Err(self.other_platform(digest, index.platforms())),
        }
    }

    pub(crate) fn other_platform(&self, digest: Digest, offered: Vec<Platform>) -> Error {
        let here = self.settings().platform.clone();
        Error::OtherPlatform { image: digest.to_string(), offered, here }
    }

    /// The configuration of an image, for any platform.
    pub(crate) fn any_config(&self, manifest: &Manifest) -> Result<ConfigFile, Error> {
        let digest = manifest.config.digest;
        read_config(digest, &self.blobs().document("configuration", digest)?)
    }

    /// Reads the platform from a configuration that is not in the store.
    pub(crate) fn platform_of(digest: Digest, config: &[u8]) -> Result<Platform, Error> {
        read_config(digest, config).map(|config| config.platform)
    }

    /// Reads the container defaults from a configuration that is not in the store.
    pub(crate) fn defaults_of(digest: Digest, config: &[u8]) -> Result<ImageConfig, Error> {
        read_config(digest, config).map(|config| config.config)
    }

    /// The configuration of an image that may run on this node. Another architecture may be a wrong label, which
    /// only the unpacked layers can show.
    pub(crate) fn config(&self, image: Digest, manifest: &Manifest) -> Result<ConfigFile, Error> {
        let config = self.any_config(manifest)?;
        let (here, offered) = (&self.settings().platform, &config.platform);
        let may_be_mislabelled = offered.os == here.os && offered.architecture != here.architecture;
        if !offered.os.is_empty() && here.suits(offered).is_none() && !may_be_mislabelled {
            return Err(self.other_platform(image, vec![offered.clone()]));
        }
        let (layers, diff_ids) = (manifest.layers.len(), &config.rootfs.diff_ids);
        if layers != diff_ids.len() {
            let why = format!("it has {} layers, but the manifest has {layers}", diff_ids.len());
            let digest = manifest.config.digest;
            return Err(Error::BadDocument { what: "configuration", digest, why });
        }
        check_count(diff_ids.iter().copied())?;
        Ok(config)
    }

    /// The layers of an image that are neither unpacked here nor stored as blobs.
    pub(crate) fn lacking(&self, image: Digest) -> Result<Vec<Descriptor>, Error> {
        let (_digest, manifest) = self.own_manifest(image)?;
        let config = self.config(image, &manifest)?;
        let (mut lacking, mut seen) = (Vec::new(), BTreeSet::new());
        for (blob, (diff_id, on)) in manifest.layers.iter().zip(stacked(&config.rootfs.diff_ids)) {
            let is_here = self.blobs().size(blob.digest).is_some()
                || self.layers().find(diff_id, on)?.is_some();
            if !is_here && seen.insert(blob.digest) {
                lacking.push(blob.clone());
            }
        }
        Ok(lacking)
    }

    /// The layers of an image that are not stored as blobs, even if they are unpacked here.
    pub(crate) fn absent_blobs(&self, image: Digest) -> Result<Vec<Descriptor>, Error> {
        let (_digest, Manifest { mut layers, .. }) = self.own_manifest(image)?;
        let mut seen = BTreeSet::new();
        layers.retain(|blob| self.blobs().size(blob.digest).is_none() && seen.insert(blob.digest));
        Ok(layers)
    }

    /// The manifests of an image that are stored here, one per platform. They are read one at a time, since an
    /// index may list thousands of large ones.
    pub(crate) fn manifests(&self, image: Digest) -> impl Iterator<Item = (Digest, Manifest)> {
        let (own, listed) = match self.document(image) {
            Ok(Document::Index(index)) => (None, index.manifests),
            Ok(Document::Manifest(manifest)) => (Some((image, manifest)), Vec::new()),
            Err(_absent) => (None, Vec::new()),
        };
        let mut seen = BTreeSet::new();
        let listed = listed.into_iter().map(|it| it.digest).filter(move |it| seen.insert(*it));
        own.into_iter().chain(listed.filter_map(|digest| match self.document(digest) {
            Ok(Document::Manifest(manifest)) => Some((digest, manifest)),
            // An index inside an index is not supported.
            Ok(Document::Index(_)) | Err(_) => None,
        }))
    }

    /// The digests of an image's blobs: the image itself, its signatures, each manifest that is stored here, and
    /// the configurations and layers that these manifests list. A listed blob need not be stored here.
    pub(crate) fn parts(&self, image: Digest) -> BTreeSet<Digest> {
        let mut parts = BTreeSet::from([image]);
        parts.extend(self.names().signatures(image));
        for (digest, manifest) in self.manifests(image) {
            parts.extend([digest, manifest.config.digest]);
            parts.extend(manifest.layers.iter().map(|layer| layer.digest));
        }
        parts
    }

    /// The digests of an image's uncompressed layers, for all platforms that are stored here.
    pub(crate) fn diff_ids(&self, image: Digest) -> BTreeSet<Digest> {
        let configs =
            self.manifests(image).filter_map(|(_digest, manifest)| self.any_config(&manifest).ok());
        configs.flat_map(|config| config.rootfs.diff_ids).collect()
    }

    /// Finds a missing part of an image. `None` if the image is complete for at least one platform.
    pub(crate) fn missing(&self, digest: Digest) -> Option<(&'static str, Digest)> {
        match self.document(digest) {
            Ok(Document::Manifest(manifest)) => self.missing_of(&manifest),
            Ok(Document::Index(index)) => self.missing_of_all(digest, &index),
            Err(_) => Some(("manifest", digest)),
        }
    }

    fn missing_of(&self, manifest: &Manifest) -> Option<(&'static str, Digest)> {
        let layers = manifest.layers.iter().map(|layer| ("layer", layer));
        let mut parts = [("configuration", &manifest.config)].into_iter().chain(layers);
        let missing = parts.find(|(_what, part)| self.blobs().size(part.digest).is_none())?;
        Some((missing.0, missing.1.digest))
    }

    fn missing_of_all(&self, digest: Digest, index: &Index) -> Option<(&'static str, Digest)> {
        let mut missing = None;
        for entry in &index.manifests {
            let found = match self.document(entry.digest) {
                Ok(Document::Manifest(manifest)) => self.missing_of(&manifest),
                Ok(Document::Index(_)) | Err(_) => Some(("manifest", entry.digest)),
            };
            // Prefer to report a missing part of a stored manifest, because that gives the most useful message.
            match (found, missing) {
                (None, _) => return None,
                (Some(part), None | Some(("manifest", _))) => missing = Some(part),
                (Some(_), Some(_)) => {}
            }
        }
        missing.or(Some(("manifest", digest)))
    }
}
