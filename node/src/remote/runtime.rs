//! Finds the runtime of a task on this node.

use futures::future::BoxFuture;
use swarm_model::id::TaskId;
use swarm_runtime::{Failure, TaskRuntime};

use crate::worker::Worker;

/// Calls `ask` on each runtime in turn, and returns the result of the first runtime that knows the task.
pub(super) async fn of_its_runtime<T>(
    worker: &Worker,
    task: TaskId,
    ask: impl Fn(&dyn TaskRuntime) -> BoxFuture<'static, Result<T, Failure>>,
) -> Result<T, Failure> {
    for runtime in worker.runtimes.iter() {
        match ask(&**runtime).await {
            Err(Failure::UnknownTask { .. }) => {}
            other => return other,
        }
    }
    Err(Failure::UnknownTask { task })
}

/// The id under which the runtime knows a container of a pod, by default the first one; `None` for other tasks.
///
/// # Errors
/// When the pod has no such container, or the container does not run.
pub(super) fn container_of(
    worker: &Worker,
    task: TaskId,
    name: Option<&str>,
) -> Result<Option<TaskId>, Failure> {
    let status = worker.board.get().and_then(|it| it.status(task)).unwrap_or_default();
    let Some(first) = status.containers.first() else { return Ok(None) };
    let name = name.unwrap_or(&first.name);
    match status.container(name).filter(|(_, it)| it.runs()) {
        Some((position, _)) => Ok(Some(task.container(position))),
        None if status.container(name).is_none() => {
            let names: Vec<&str> = status.containers.iter().map(|it| it.name.as_str()).collect();
            Err(Failure::NotRunning {
                task,
                state: format!("has no container {name}: it has {}", names.join(", ")),
            })
        }
        None => {
            Err(Failure::NotRunning { task, state: format!("has no running container {name}") })
        }
    }
}
