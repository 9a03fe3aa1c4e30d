//! Signals, attached clients and files of the containers on this node.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_model::id::{ServiceId, TaskId};
use swarm_model::port::HostPort;
use swarm_model::runtime::{Signal, Stop};
use swarm_model::service::Service;
use swarm_model::task_template::TaskTemplate;
use swarm_net::transport::MessageStream;
use swarm_runtime::ExecRequest;
use swarm_runtime::process::WritableLayer;

/// A handle of the containers of this node.
pub type LocalContainers = Arc<dyn Containers>;

/// Operations on the containers of this node. Errors are texts for users.
pub trait Containers: Debug + Send + Sync {
    /// Sets the signal and the grace period for the next stop of `task`.
    fn set_stop(&self, task: TaskId, stop: Stop);

    /// Stops a task of a service without involving the leader, so that the stop counts like any other exit of the
    /// task. Without `how`, the task's own signal and grace period apply. The stop continues if the future is
    /// dropped.
    fn stop(
        &self,
        task: TaskId,
        how: Option<(Signal, Duration)>,
    ) -> BoxFuture<'_, Result<(), String>>;

    /// Sends a signal to the program of `task`.
    fn signal(&self, task: TaskId, signal: Signal) -> BoxFuture<'_, Result<(), String>>;

    /// Pauses or unpauses `task`. Returns whether the call changed anything.
    fn set_paused(&self, task: TaskId, is_paused: bool) -> BoxFuture<'_, Result<bool, String>>;

    /// Pauses `task` for `docker commit`, which saves the container as an image. Returns `false` if the task is
    /// already paused or has just exited. Otherwise [`Self::end_commit`] must be called later, by this daemon or
    /// by the next one.
    fn pause_for_commit(&self, task: TaskId) -> BoxFuture<'_, Result<bool, String>>;

    /// Unpauses the task that a commit has paused, if there is one.
    fn end_commit(&self) -> BoxFuture<'_, ()>;

    /// The subset of `tasks` that is paused.
    fn paused(&self, tasks: Vec<TaskId>) -> BoxFuture<'_, BTreeSet<TaskId>>;

    /// Gives the running `task` the limits of `template`. Returns `false` if the task has just ended.
    fn limit<'a>(
        &'a self,
        task: TaskId,
        template: &'a TaskTemplate,
    ) -> BoxFuture<'a, Result<bool, String>>;

    /// The writable layer of a container; `None` if it has never started. Blocks on the disk.
    fn layer(&self, service: ServiceId) -> Result<Option<WritableLayer>, String>;

    /// Waits until the running `task` has the addresses that this node's replica gives it. Fails after 10 s.
    fn await_addresses(&self, task: TaskId) -> BoxFuture<'_, Result<(), String>>;

    /// Whether `port` is free on this node.
    fn is_free(&self, port: HostPort) -> bool;

    /// Attaches to the running program of a container. If no program is running, attaches to the next program that
    /// starts. No output that is written after this call is missed.
    fn attach(&self, service: ServiceId) -> BoxFuture<'_, Result<MessageStream, String>>;

    /// Copies files of a container that does not run, using a temporary task.
    fn copy<'a>(
        &'a self,
        service: &'a Service,
        request: ExecRequest,
    ) -> BoxFuture<'a, Result<MessageStream, String>>;
}
