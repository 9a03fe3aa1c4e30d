//! One lock per digest. Concurrent requests for the same data do the work only once, and do not delay requests for
//! other data.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use crate::Digest;

/// The locks that are in use.
#[derive(Debug, Default)]
pub(crate) struct Locks(Mutex<BTreeMap<Digest, Arc<Mutex<()>>>>);

impl Locks {
    /// The lock of `digest`.
    pub(crate) fn of(&self, digest: Digest) -> Arc<Mutex<()>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_digest, lock| Arc::strong_count(lock) > 1);
        all.entry(digest).or_default().clone()
    }
}
