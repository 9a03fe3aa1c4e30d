//! Managing images: listing, inspecting, tagging, removing.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::collect::Freed;
use crate::config::ConfigFile;
use crate::config::SHORT_MAX;
use crate::manifest::Document;
use crate::store::{ByUser, Way};
use crate::{Digest, Error, ImageConfig, Images, Platform, Reference};

/// The number of platforms that a list shows for one image.
const PLATFORMS_MAX: usize = 32;

/// One entry in a list of images.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Summary {
    /// The digest of the image, or of the index that contains it.
    pub digest: Digest,
    /// Its tags.
    pub tags: Vec<Reference>,
    /// The name that the image was pulled or loaded under, including the digest.
    pub source: Option<Reference>,
    /// Its platforms.
    pub platforms: Vec<Platform>,
    /// When the image was built, according to its configuration.
    pub created: Option<String>,
    /// Total size of its blobs on this node in bytes.
    pub size: u64,
}

/// The details of an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Details {
    /// Its entry in the list.
    #[serde(flatten)]
    pub summary: Summary,
    /// The defaults for its containers.
    pub config: ImageConfig,
    /// Digests of its uncompressed layers, the lowest one first.
    pub layers: Vec<Digest>,
    /// For an image that was committed from a container, the container's image. Empty for other images.
    pub parent: String,
    /// Its author; may be empty.
    pub author: String,
    /// A remark of its author; may be empty.
    pub comment: String,
}

/// The result of removing images.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Removed {
    /// Removed tags.
    pub untagged: Vec<Reference>,
    /// Removed images.
    pub deleted: Vec<Digest>,
    /// The blobs and layers that were removed together with the images.
    pub freed: Freed,
}

impl Images {
    /// The tags of each image.
    fn tags(&self) -> BTreeMap<Digest, Vec<Reference>> {
        let mut tags: BTreeMap<Digest, Vec<Reference>> = BTreeMap::new();
        for (name, digest) in self.names().tags() {
            tags.entry(digest).or_default().push(name);
        }
        tags
    }

    /// All images of this node.
    pub fn list(&self) -> Vec<Summary> {
        let mut tags = self.tags();
        let summary = |(digest, known): (Digest, crate::store::Known)| {
            let tags = tags.remove(&digest).unwrap_or_default();
            self.summary(digest, tags, known.source)
        };
        self.names().images().into_iter().map(summary).collect()
    }

    /// The images whose id starts with these hexadecimal digits, each with one of its names. Reads no document.
    pub fn starting_with(&self, digits: &str) -> Vec<(Digest, Option<Reference>)> {
        let (mut tags, all) = (self.tags(), self.names().images().into_iter());
        let found =
            all.filter(|(digest, _)| digest.hex().starts_with(digits)).map(|(digest, known)| {
                let tag = tags.remove(&digest).and_then(|it| it.into_iter().next());
                (digest, tag.or(known.source))
            });
        found.collect()
    }

    /// Builds the list entry for an image. Parts that cannot be read are ignored, and so are overlong ones.
    fn summary(&self, digest: Digest, tags: Vec<Reference>, source: Option<Reference>) -> Summary {
        let parts = self.parts(digest);
        let size = parts.iter().filter_map(|part| self.blobs().size(*part)).sum();
        let config = self
            .own_manifest(digest)
            .and_then(|(_digest, manifest)| self.any_config(&manifest))
            .ok();
        let mut platforms = match self.document(digest) {
            Ok(Document::Index(index)) => index.platforms(),
            Ok(Document::Manifest(_)) | Err(_) => {
                config.iter().map(|config| config.platform.clone()).collect()
            }
        };
        platforms.retain(|it| it.to_string().len() <= SHORT_MAX);
        platforms.truncate(PLATFORMS_MAX);
        platforms.shrink_to_fit();
        let created = config.and_then(|config| config.created).filter(|it| it.len() <= SHORT_MAX);
        Summary { digest, tags, source, platforms, created, size }
    }

    /// The details of the image `name`.
    ///
    /// # Errors
    /// [`Error::Unknown`], or an error that names the damaged or missing part.
    pub fn inspect(&self, name: &Reference) -> Result<Details, Error> {
        let digest = self.find(name)?;
        let (_digest, manifest) = self.own_manifest(digest)?;
        let ConfigFile { config, rootfs, .. } = self.any_config(&manifest)?;
        let tags = self.tags().remove(&digest).unwrap_or_default();
        let source = self.names().images().remove(&digest).and_then(|known| known.source);
        let summary = self.summary(digest, tags, source);
        let whole = self.blobs().document("configuration", manifest.config.digest)?;
        let whole: serde_json::Value = serde_json::from_slice(&whole).unwrap_or_default();
        let [parent, author, comment] = ["parent", "author", "comment"]
            .map(|field| whole[field].as_str().unwrap_or_default().to_owned());
        Ok(Details { summary, config, layers: rootfs.diff_ids, parent, author, comment })
    }

    /// Adds a tag to the image `source`.
    ///
    /// # Errors
    /// [`Error::Unknown`], [`Error::BadReference`] for a name with a digest, or errors of the disk.
    pub fn tag(&self, source: &Reference, name: &Reference) -> Result<(), Error> {
        self.set_tag(source, name, self.by_user())
    }

    /// Like [`Images::tag`], but for an image that a pull has copied: the tag does not count as set by a user.
    ///
    /// # Errors
    /// The same as for [`Images::tag`].
    pub fn tag_copy(&self, source: &Reference, name: &Reference) -> Result<(), Error> {
        self.set_tag(source, name, ByUser::default())
    }

    fn set_tag(&self, source: &Reference, name: &Reference, by_user: ByUser) -> Result<(), Error> {
        self.need_writes("name an image")?;
        if name.digest().is_some() {
            let why = "a new name must not contain a digest";
            return Err(Error::BadReference { text: name.to_string(), why });
        }
        let mut lease = self.lease();
        lease.add(self.find(source)?);
        self.names().tag(name, self.find(source)?, by_user)
    }

    /// Removes a tag. If it was the image's last tag, the image is removed too. A name with a digest removes the
    /// image with all its tags.
    ///
    /// # Errors
    /// [`Error::Unknown`]; [`Error::InUse`] for the last tag of an image that a service or a task uses.
    pub fn remove(&self, name: &Reference) -> Result<Removed, Error> {
        self.need_writes("remove an image")?;
        let digest = self.find(name)?;
        let all = self.tags().remove(&digest).unwrap_or_default();
        let (untagged, stay): (Vec<_>, Vec<_>) = all
            .into_iter()
            .partition(|tag| name.digest().is_some() || name.tagged().as_ref() == Some(tag));
        if !stay.is_empty() {
            self.names().remove(&untagged, &[])?;
            return Ok(Removed { untagged, ..Removed::default() });
        }
        if let Some(by) = self.user_of(digest, &self.in_use()?) {
            return Err(Error::InUse { image: name.familiar(), by });
        }
        let mut parts = self.parts(digest);
        parts.extend(self.diff_ids(digest));
        self.names().remove(&untagged, &[digest])?;
        let freed = self.free_parts(&parts)?;
        Ok(Removed { untagged, deleted: vec![digest], freed })
    }

    /// Removes the images that have no tag and are not in use. With `all`, also removes unused images that have a
    /// tag.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn prune(&self, all: bool) -> Result<Removed, Error> {
        self.need_writes("remove images")?;
        let (mut removed, in_use) = (Removed::default(), self.in_use()?);
        let mut tags = self.tags();
        for digest in self.names().images().into_keys() {
            let names = tags.remove(&digest).unwrap_or_default();
            if (all || names.is_empty()) && self.user_of(digest, &in_use).is_none() {
                removed.untagged.extend(names);
                removed.deleted.push(digest);
            }
        }
        self.names().remove(&removed.untagged, &removed.deleted)?;
        removed.freed = self.free_all()?;
        Ok(removed)
    }

    /// Gives all images new names after the name table was lost. Each name is `recovered/` plus the first digits
    /// of the image's digest.
    pub(crate) fn rename_all(&self) -> Result<(), Error> {
        let mut found = BTreeMap::new();
        for digest in self.blobs().all()? {
            if let Err(error) = self.adopt_signatures(digest) {
                tracing::warn!(%digest, %error, "cannot recover the signatures of an image");
            }
            let is_small = self.blobs().size(digest).is_some_and(|size| size < 1 << 20);
            if let Some(document) = is_small.then(|| self.document(digest).ok()).flatten() {
                found.insert(digest, document);
            }
        }
        let inner: BTreeSet<_> =
            found.values().flat_map(Document::children).map(|child| child.digest).collect();
        let name = |digest: &Digest| format!("recovered/{}", &digest.hex()[..12]).parse().ok();
        let whole = found.keys().filter(|digest| !inner.contains(digest) && self.has(**digest));
        let images: Vec<_> = whole.map(|digest| (name(digest), *digest)).collect();
        self.names().add(&images, Way::Loaded(ByUser::default()))
    }
}
