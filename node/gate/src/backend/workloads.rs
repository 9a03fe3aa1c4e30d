//! Tasks, with their images and data.

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use swarm_distribution::NodeImages;
use swarm_model::id::{NodeId, ObjectId, TaskId};
use swarm_net::transport::MessageStream;
use swarm_runtime::logs::LogQuery;
use swarm_volumes::content::Contents;

use super::containers::LocalContainers;
use super::logs::{LogsError, TaskLine};
use crate::identity::arrival::Arrival;
use crate::remote::request::{Reach, ReachError};
use crate::remote::top::TaskTop;

/// Tasks, with their images and data.
pub trait Workloads: Send + Sync {
    /// The images of this node, and access to the images of other nodes; `None` if this node has no disk for
    /// images.
    fn images(&self) -> Option<NodeImages> {
        None
    }

    /// The connections of tasks to the APIs.
    fn arrivals(&self) -> BoxStream<'static, Arrival> {
        Box::pin(futures::stream::empty())
    }

    /// Creates the empty directory of a new volume on this node. Returns whether it exists.
    fn begin_volume(&self, _id: ObjectId, _name: String) -> BoxFuture<'_, bool> {
        async { false }.boxed()
    }

    /// The content of the folders `paths` on another node; `None` without an answer in about two seconds.
    fn folder_content(&self, node: NodeId, paths: Vec<String>) -> BoxFuture<'_, Option<Contents>>;

    /// The standalone containers of this node; `None` if it runs no tasks.
    fn containers(&self) -> Option<LocalContainers> {
        None
    }

    /// Opens a session with a task on `node`, which may be this node. The stream carries
    /// [`swarm_runtime::chunk`]s. Dropping the stream kills everything that the session has started.
    ///
    /// # Errors
    /// The reason why no session was opened. Nothing was started.
    fn reach(&self, node: NodeId, ask: Reach) -> BoxFuture<'_, Result<MessageStream, ReachError>> {
        let _ = (node, ask);
        let reason = "this node runs no tasks".to_owned();
        async { Err(ReachError::Unreachable { reason }) }.boxed()
    }

    /// The resource usage of the processes of `tasks` on `node`, which may be this node. The measurement takes
    /// half a second.
    ///
    /// # Errors
    /// The reason why the node does not respond.
    fn top(
        &self,
        node: NodeId,
        tasks: Vec<TaskId>,
    ) -> BoxFuture<'_, Result<Vec<TaskTop>, ReachError>> {
        let _ = (node, tasks);
        let reason = "this node runs no tasks".to_owned();
        async { Err(ReachError::Unreachable { reason }) }.boxed()
    }

    /// Log lines of `tasks` that run or ran on `node`, merged by time. `node` may be this node. `query.tail`
    /// limits the lines of each task. The stream ends after the first error. Dropping the stream also ends the
    /// request on the other node. With `search`, only the lines that contain this text count.
    fn logs(
        &self,
        node: NodeId,
        tasks: Vec<TaskId>,
        query: LogQuery,
        search: Option<String>,
    ) -> BoxStream<'static, Result<TaskLine, LogsError>>;
}
