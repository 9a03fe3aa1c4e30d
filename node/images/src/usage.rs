//! The disk space of images and of the build cache, from the sizes of their blobs and unpacked layers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use crate::{Digest, Error, Images, Summary};

/// The disk space of one image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageUsage {
    /// The image.
    pub image: Summary,
    /// Size of its blobs and unpacked layers, in bytes.
    pub bytes: u64,
    /// The part of `bytes` that other images have too.
    pub shared_bytes: u64,
    /// Whether a task or a service needs the image.
    pub is_used: bool,
}

/// The disk space of all images.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Usage {
    /// The images.
    pub images: Vec<ImageUsage>,
    /// Bytes that only unused images need.
    pub unused_bytes: u64,
    /// The blobs and layers that only the build cache needs, in bytes.
    pub cache_bytes: u64,
}

impl Images {
    /// Measures the images and the build cache.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn usage(&self) -> Result<Usage, Error> {
        let mut unpacked: BTreeMap<Digest, u64> = BTreeMap::new();
        let numbers = self.layers().all()?.into_iter();
        for layer in numbers.filter_map(|(number, _diff_id)| self.layers().read(number)) {
            *unpacked.entry(layer.record.diff_id).or_default() += layer.record.bytes;
        }
        let size = |part: &Digest| {
            self.blobs().size(*part).unwrap_or(0) + unpacked.get(part).copied().unwrap_or(0)
        };
        let parts_of = |image| &self.parts(image) | &self.diff_ids(image);
        let all: Vec<_> = self.list().into_iter().map(|it| (parts_of(it.digest), it)).collect();
        let mut owners: BTreeMap<Digest, usize> = BTreeMap::new();
        for part in all.iter().flat_map(|(parts, _image)| parts) {
            *owners.entry(*part).or_default() += 1;
        }
        let (in_use, mut needed, mut images) = (self.in_use()?, BTreeSet::new(), Vec::new());
        for (parts, image) in all {
            let is_used = self.user_of(image.digest, &in_use).is_some();
            let shared = parts.iter().filter(|part| owners.get(*part).is_some_and(|it| *it > 1));
            let (bytes, shared_bytes) = (parts.iter().map(size).sum(), shared.map(size).sum());
            images.push(ImageUsage { image, bytes, shared_bytes, is_used });
            if is_used {
                needed.extend(parts);
            }
        }
        // No step is older than this time, so none is forgotten.
        let cached = BTreeSet::from_iter(self.forget_steps(Some(SystemTime::UNIX_EPOCH)));
        Ok(Usage {
            images,
            unused_bytes: owners.keys().filter(|part| !needed.contains(*part)).map(size).sum(),
            cache_bytes: cached.iter().filter(|part| !owners.contains_key(*part)).map(size).sum(),
        })
    }
}
