//! The time before an encrypted node can start: the daemon serves its sockets, and waits for the node's key.

use std::path::Path;
use std::sync::Arc;

use swarm_gate::api_socket::{self, BindError};
use swarm_gate::frontend::{Frontend, Locked};
use swarm_net::task::TaskGroup;
use swarm_state::store::unwritable;
use tokio_util::sync::CancellationToken;

use crate::autolock::Lock;
use crate::pid_file::PidFile;

/// Returns when the node is unlocked, when its owner has it erased, or when `stop` is cancelled. The answer to
/// `swarm unlock` continues in `tasks`.
pub(crate) async fn wait(
    dir: &Path,
    lock: &Arc<Lock>,
    frontend: &dyn Frontend,
    tasks: &TaskGroup,
    stop: &CancellationToken,
) -> Result<(), BindError> {
    let locked: Arc<dyn Locked> = lock.clone();
    let serving = match frontend.serve_locked(&dir.join(api_socket::SOCKET_NAME), &locked, tasks) {
        Err(error) if unwritable::is_unwritable(&error) => {
            frontend.serve_locked(&api_socket::spare_socket(dir), &locked, tasks)?
        }
        bound => bound?,
    };
    let _pid_file = PidFile::write(dir);
    tracing::warn!(
        "the node is locked, and starts no task until it has its key: see `swarm unlock`"
    );
    tokio::select! {
        () = stop.cancelled() => {}
        () = lock.leave.cancelled() => {}
        () = lock.opened(frontend.hub()) => {}
    }
    serving.close.await;
    Ok(())
}
