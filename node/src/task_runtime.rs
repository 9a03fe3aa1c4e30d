//! The runtime whose tasks belong to a data directory.

use std::path::Path;
use std::sync::Arc;

use swarm_file::memory;
use swarm_model::clock::Clock;
use swarm_net::clock::SystemClock;
use swarm_runtime::logs::LogStore;
use swarm_runtime::process::{ProcessConfig, ProcessRuntime};
use swarm_runtime::{Adopted, Fallback, TaskRuntime};

use crate::disk;

/// The directory of the tasks' output.
pub(crate) const LOGS: &str = swarm_runtime::logs::DIRECTORY;

/// The process runtime, with its files in `dir`, or in memory if the disk is not `writable`.
pub(crate) fn process_runtime(dir: &Path, writable: bool, clock: &Arc<dyn Clock>) -> Fallback {
    let config = |dir: &Path| ProcessConfig::new(dir, LogStore::at(dir.join(LOGS)), clock.clone());
    let in_memory = ProcessConfig {
        // Each runtime kills leftover processes in its cgroup, so the two runtimes need different cgroups.
        cgroup: "swarm-memory".to_owned(),
        former_root: Some(config(dir).root),
        data_plane: config(dir).data_plane,
        ..config(&memory::memory_dir(dir))
    };
    let [disk, memory] = [config(dir), in_memory]
        .map(|config| -> Arc<dyn TaskRuntime> { Arc::new(ProcessRuntime::new(config)) });
    let dir = dir.to_owned();
    Fallback::new(disk, memory, writable, move || disk::has_room_for_tasks(&dir))
}

/// Stops all tasks, because a node that has left its cluster or was excluded from it must not run any tasks.
pub(crate) async fn end_tasks(dir: &Path) {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock);
    let runtime = process_runtime(dir, true, &clock);
    let found = match runtime.adopt().await {
        Ok(found) => found,
        Err(error) => {
            tracing::error!(%error, "cannot find the tasks that still run");
            return;
        }
    };
    // Stop all tasks concurrently, because their post hooks may take a long time.
    let end = async |adopted: Adopted| {
        let stopped = runtime.end(adopted.task).await;
        if let Err(error) = stopped.and(runtime.remove(adopted.task).await) {
            tracing::error!(task_id = %adopted.task, %error, "a task could not be ended");
        }
    };
    futures::future::join_all(found.into_iter().map(end)).await;
}
