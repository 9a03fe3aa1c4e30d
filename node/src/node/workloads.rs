//! Tasks, with their images and data.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use swarm_distribution::NodeImages;
use swarm_gate::backend::{LocalContainers, LogsError, TaskLine, Workloads};
use swarm_gate::identity::arrival::Arrival;
use swarm_gate::remote::request::{Reach, ReachError};
use swarm_gate::remote::top::TaskTop;
use swarm_model::id::{NodeId, ObjectId, TaskId};
use swarm_net::transport::MessageStream;
use swarm_runtime::logs::LogQuery;
use swarm_volumes::content::Contents;

use super::Node;
use crate::data::folders::content;
use crate::remote::{self, logs};

impl Workloads for Node {
    fn images(&self) -> Option<NodeImages> {
        self.all.worker.images.clone()
    }

    fn begin_volume(&self, id: ObjectId, name: String) -> BoxFuture<'_, bool> {
        let volumes = self.all.worker.volumes.clone();
        self.core.work.run(move || volumes.provide(id, &name).is_ok()).boxed()
    }

    fn folder_content(&self, node: NodeId, paths: Vec<String>) -> BoxFuture<'_, Option<Contents>> {
        content::ask(&self.core, node, paths).boxed()
    }

    fn arrivals(&self) -> BoxStream<'static, Arrival> {
        self.all.access.entrances.arrivals()
    }

    fn containers(&self) -> Option<LocalContainers> {
        Some(Arc::new(crate::standalone::OwnContainers(self.all.worker.clone())))
    }

    fn reach(&self, node: NodeId, ask: Reach) -> BoxFuture<'_, Result<MessageStream, ReachError>> {
        async move { remote::open(&self.all.sessions, node, ask).await }.boxed()
    }

    fn top(
        &self,
        node: NodeId,
        tasks: Vec<TaskId>,
    ) -> BoxFuture<'_, Result<Vec<TaskTop>, ReachError>> {
        remote::top::ask(&self.all.worker, node, tasks).boxed()
    }

    fn logs(
        &self,
        node: NodeId,
        tasks: Vec<TaskId>,
        query: LogQuery,
        search: Option<String>,
    ) -> BoxStream<'static, Result<TaskLine, LogsError>> {
        if let Some(text) = search {
            return logs::search(self.all.worker.clone(), node, tasks, query, text);
        }
        if node == self.core.id {
            return logs::own(&self.all.worker, &tasks, query);
        }
        logs::fetch(self.core.transport.clone(), node, tasks, query)
    }
}
