//! What the downloads of all fleets share.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use tokio::sync::Mutex;

#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// The hub limits the rate of each stream, so only one may be open.
    pub(super) turn: Arc<Mutex<()>>,
    /// Received bytes that the ledger does not count yet.
    pub(super) uncounted: AtomicU64,
    /// The contents whose last download has found no link, or a closed window.
    pub(super) blocked: std::sync::Mutex<BTreeSet<String>>,
}
