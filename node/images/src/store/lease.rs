//! Leases protect data from removal: the images of starting or running containers, and the parts of images that
//! are still arriving.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::Digest;

/// Number of leases per digest.
#[derive(Debug, Default)]
pub(crate) struct Leases(Mutex<BTreeMap<Digest, usize>>);

impl Leases {
    /// An empty lease.
    pub(crate) fn lease(self: &Arc<Self>) -> Lease {
        Lease { leases: self.clone(), digests: BTreeSet::new() }
    }

    /// The leased digests. Leases cannot be taken or returned while the guard exists.
    pub(crate) fn held(&self) -> MutexGuard<'_, BTreeMap<Digest, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Keeps an image and all its parts from being removed until the lease is dropped.
#[derive(Debug)]
pub struct Lease {
    leases: Arc<Leases>,
    digests: BTreeSet<Digest>,
}

impl Lease {
    /// Adds one more digest to the lease. Call this function before checking whether the data exists, so that the
    /// data cannot be removed after the check.
    pub(crate) fn add(&mut self, digest: Digest) {
        if self.digests.insert(digest) {
            *self.leases.held().entry(digest).or_default() += 1;
        }
    }

    /// Adds the digests of `other`.
    pub(crate) fn extend(&mut self, other: &Self) {
        other.digests.iter().for_each(|digest| self.add(*digest));
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut held = self.leases.held();
        for digest in &self.digests {
            if let Some(count) = held.get_mut(digest) {
                *count -= 1;
                if *count == 0 {
                    held.remove(digest);
                }
            }
        }
    }
}
