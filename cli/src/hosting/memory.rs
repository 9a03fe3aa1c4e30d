//! Releases the memory that a daemon needs only for its start.

use std::convert::Infallible;
use std::time::Duration;

use swarm_runtime::process::allocator::Allocator;

/// Time for the start, a join and the first election.
const START: Duration = Duration::from_secs(45);

/// Releases the memory once.
pub(super) async fn release_after_start() -> Infallible {
    tokio::time::sleep(START).await;
    Allocator::trim();
    std::future::pending().await
}
