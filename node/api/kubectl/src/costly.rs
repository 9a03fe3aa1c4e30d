//! Runs rules in CEL and long validations outside the threads that serve the cluster.

use tokio::sync::Semaphore;
use tokio::task::JoinError;

use crate::node::Node;
use crate::write_locks;

/// The threads of all tenants. The other namespaces share one more.
static THREADS: Semaphore = Semaphore::const_new(2);

/// Runs `work` for a request in `namespace`. A tenant gets one thread at a time, so its queue delays no other.
///
/// # Errors
/// When the daemon shuts down.
pub(crate) async fn run<T: Send + 'static>(
    node: &Node,
    namespace: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let turn = write_locks::validation_turn(node, namespace).await;
    let is_tenant = namespace.parse().is_ok_and(|it| node.0.backend().view().is_tenant(&it));
    let thread = if is_tenant { THREADS.acquire().await.ok() } else { None };
    // The work goes on if the client leaves, so it owns the permits.
    let whole = move || {
        let _permits = (turn, thread);
        work()
    };
    tokio::task::spawn_blocking(whole).await
}
