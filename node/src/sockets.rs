//! Reconnects containers that have mounted a socket of the API, like a proxy with `docker.sock`. The containers
//! keep running when the daemon restarts, but the new daemon creates new sockets.

use std::path::PathBuf;
use std::time::Duration;

use swarm_runtime::Registry;

/// The delays before the passes. The later pass finds the containers that were starting during the first one.
const DELAYS: [Duration; 2] = [Duration::ZERO, Duration::from_secs(15)];

/// Mounts the new `sockets` in the containers that have the old ones.
pub(crate) async fn remount(runtimes: Registry, sockets: Vec<PathBuf>) {
    let Some(runtime) = runtimes.find("container") else { return };
    for delay in DELAYS {
        tokio::time::sleep(delay).await;
        if let Err(error) = runtime.remount_sockets(sockets.clone()).await {
            tracing::warn!(%error, "cannot find the containers that mount a socket of the daemon");
        }
    }
}
