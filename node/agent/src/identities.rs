//! What the agent needs in order to give its tasks their tokens and their way to the APIs.

use std::fmt::Debug;

use futures::future::BoxFuture;
use swarm_model::container::ContainerSpec;
use swarm_model::id::TaskId;
use swarm_runtime::Launch;
use tokio_util::sync::DropGuard;

/// Keeps the identity of a task working until it is dropped. The files stay, for the next daemon.
pub type Presence = DropGuard;

/// The source of the identities of tasks.
pub trait Identities: Debug + Send + Sync {
    /// Adds the identity to the launch of a task. After an error, the task should try again.
    fn provide<'a>(
        &'a self,
        container: &'a ContainerSpec,
        launch: &'a mut Launch,
    ) -> BoxFuture<'a, Result<Option<Presence>, String>>;

    /// Takes over the identity that an earlier daemon has given to a task.
    fn adopt(&self, task: TaskId, container: &ContainerSpec) -> Option<Presence>;

    /// Removes the files of a task that has ended.
    fn forget(&self, task: TaskId, container: &ContainerSpec);
}

/// The source of a simulated node, which has no files or sockets.
#[derive(Debug)]
pub struct NoIdentities;

impl Identities for NoIdentities {
    fn provide<'a>(
        &'a self,
        _: &'a ContainerSpec,
        _: &'a mut Launch,
    ) -> BoxFuture<'a, Result<Option<Presence>, String>> {
        Box::pin(async { Ok(None) })
    }

    fn adopt(&self, _: TaskId, _: &ContainerSpec) -> Option<Presence> {
        None
    }

    fn forget(&self, _: TaskId, _: &ContainerSpec) {}
}

/// The start of the names of the variables that tell a task where the API is.
pub(crate) const VARIABLE_PREFIX: &str = "KUBERNETES_";
