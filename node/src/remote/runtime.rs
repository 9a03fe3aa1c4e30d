//! Finds the runtime of a task on this node.

use futures::future::BoxFuture;
use swarm_model::id::TaskId;
use swarm_runtime::{Failure, TaskRuntime};

use crate::core::Core;

/// Calls `ask` on each runtime in turn, and returns the result of the first runtime that knows the task.
pub(super) async fn of_its_runtime<T>(
    core: &Core,
    task: TaskId,
    ask: impl Fn(&dyn TaskRuntime) -> BoxFuture<'static, Result<T, Failure>>,
) -> Result<T, Failure> {
    for runtime in core.runtimes.iter() {
        match ask(&**runtime).await {
            Err(Failure::UnknownTask { .. }) => {}
            other => return other,
        }
    }
    Err(Failure::UnknownTask { task })
}
