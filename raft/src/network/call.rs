//! Deadlines for streams, and the error that tells openraft that a member does not answer.

use std::future::Future;
use std::time::Duration;

use openraft::errors::Unreachable;
use swarm_net::transport::CallError;

use crate::types::RpcError;

/// Time limit for opening a stream: a dead peer must not delay replication.
pub(crate) const OPEN_DEADLINE: Duration = Duration::from_secs(1);

/// Adds a deadline to a send or receive on a stream. Streams have no deadlines of their own.
pub(crate) async fn within<T>(
    deadline: Duration,
    work: impl Future<Output = Result<T, CallError>>,
) -> Result<T, CallError> {
    tokio::time::timeout(deadline, work).await.unwrap_or(Err(CallError::DeadlineExceeded))
}

/// Converts a failed call to `Unreachable`, which makes openraft wait for the back-off and try again.
pub(super) fn unreachable(error: &CallError) -> RpcError {
    Unreachable::new(error).into()
}
