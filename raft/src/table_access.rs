//! Helpers for the tables in which consensus stores its log, vote and snapshots. One helper waits while the disk
//! is full. Another reports when openraft has stopped using the tables.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::{CancellationToken, DropGuard};

/// Interval at which a write to a full disk is tried again.
const ROOM_RETRY: Duration = Duration::from_millis(500);

/// Whether an operation failed only because the disk is full, so that nothing changed.
pub(crate) fn is_full(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::StorageFull
}

/// Logs that the disk is full and waits a moment, so that the caller can retry its write. The caller must not
/// return the error, because openraft treats every failed write as fatal. A node that waits is merely slow, and
/// continues when there is space. A leader that cannot write sends no heartbeats and is replaced.
pub(crate) async fn wait_for_room(error: &io::Error) {
    tracing::error!(%error, "consensus waits for disk space on this node");
    tokio::time::sleep(ROOM_RETRY).await;
}

/// Every user of the tables holds a clone. openraft drops its components one by one, and the tables are free once
/// the last clone is dropped.
#[derive(Debug, Clone)]
pub(crate) struct User(#[expect(dead_code, reason = "dropping is its use")] Arc<DropGuard>);

/// The first user, and a token that is cancelled when the last clone of that user is dropped.
pub(crate) fn users() -> (User, CancellationToken) {
    let unused = CancellationToken::new();
    (User(Arc::new(unused.clone().drop_guard())), unused)
}
