//! The volumes that recently deployed images declare. The content of a digest never changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::Digest;

const IMAGES_MAX: usize = 256;
/// The most bytes in the paths of one image.
const BYTES_MAX: usize = 512;

#[derive(Debug, Default)]
pub(crate) struct KnownVolumes(Mutex<BTreeMap<Digest, BTreeSet<String>>>);

impl KnownVolumes {
    fn all(&self) -> MutexGuard<'_, BTreeMap<Digest, BTreeSet<String>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn of(&self, image: Digest) -> Option<BTreeSet<String>> {
        self.all().get(&image).cloned()
    }

    pub(crate) fn add(&self, image: Digest, paths: &BTreeSet<String>) {
        let mut all = self.all();
        if all.len() >= IMAGES_MAX {
            all.clear();
        }
        if paths.iter().map(String::len).sum::<usize>() <= BYTES_MAX {
            all.insert(image, paths.clone());
        }
    }
}
