//! Downloads in progress: each blob is downloaded once for all pulls, and can be read while it arrives.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::watch;

use crate::Digest;

/// The state of a blob's download.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// The download has not started.
    Waiting,
    /// The download is in progress. Contains the size of the partial file.
    Growing(u64),
    /// The blob is complete and stored.
    Whole,
    /// The download ended early. Another pull may resume it.
    Broken,
}

/// The download of one blob.
#[derive(Debug)]
pub(crate) struct Arrival {
    /// Locked by the pull that downloads the blob.
    pub(crate) turn: tokio::sync::Mutex<()>,
    pub(crate) step: watch::Sender<Step>,
}

/// All blobs that pulls are waiting for.
#[derive(Debug, Default)]
pub(crate) struct Arrivals(Mutex<BTreeMap<Digest, Arc<Arrival>>>);

impl Arrivals {
    /// The download state of `digest`, shared by all pulls that need it.
    pub(crate) fn of(&self, digest: Digest) -> Arc<Arrival> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_digest, arrival| Arc::strong_count(arrival) > 1);
        let make = || {
            Arc::new(Arrival { turn: Default::default(), step: watch::Sender::new(Step::Waiting) })
        };
        all.entry(digest).or_insert_with(make).clone()
    }

    /// Like `of`, but returns `None` instead of creating a state for an unknown blob.
    pub(crate) fn known(&self, digest: Digest) -> Option<Arc<Arrival>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&digest).cloned()
    }
}

/// A guard. If the guard is dropped before the blob is complete, all readers are told that the download has ended
/// early.
#[derive(Debug)]
pub(super) struct Unfinished(pub(super) Arc<Arrival>);

impl Drop for Unfinished {
    fn drop(&mut self) {
        self.0.step.send_if_modified(|step| {
            let is_unfinished = *step != Step::Whole;
            if is_unfinished {
                *step = Step::Broken;
            }
            is_unfinished
        });
    }
}
