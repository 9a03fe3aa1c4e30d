//! Read access to this node's replica for translators, which serve the APIs of Docker and Kubernetes. A translator
//! gets the entries of the native API without a round trip through JSON, and all entries come from the same
//! revision. Changes still go through the native API.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_control::Summaries;
use swarm_model::actor::Actor;
use swarm_model::id::{RequestId, ServiceId};
use swarm_model::meta::Revision;
use swarm_model::view::View;

use crate::cluster::{ca, nodes};
use crate::errors::{Refusal, refusal};
use crate::serving::consistency::Read;
use crate::state::Api;
use crate::types::{CaStatus, NodeEntry, ServiceEntry, TaskEntry};
use crate::{services, tasks};

/// This node's copy of the state, as one request may see it. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Replica {
    pub(super) api: Api,
}

/// The state at one revision.
#[derive(Debug, Clone)]
pub struct Reading {
    api: Api,
    read: Read,
}

impl Replica {
    pub(super) fn new(api: Api) -> Self {
        Self { api }
    }

    /// The id of this node.
    pub fn node_id(&self) -> swarm_model::id::NodeId {
        self.api.backend.node_id()
    }

    /// The state with everything that was committed before the call; the local state if there is no quorum.
    pub async fn read(&self) -> Reading {
        self.reading(None).await
    }

    /// The state as this node has it now. Newer changes may be missing.
    pub async fn read_local(&self) -> Reading {
        self.reading(Some(true)).await
    }

    /// The state that this node has applied, with nothing added from gossip.
    pub fn applied(&self) -> Reading {
        Reading { api: self.api.clone(), read: Read::of(self.api.backend.view()) }
    }

    /// The state at a recent revision, if this node still has it.
    pub fn at(&self, revision: Revision) -> Option<Reading> {
        let read = Read::of(self.api.backend.past_view(revision)?);
        Some(Reading { api: self.api.clone(), read })
    }

    /// The same replica for work that outlives the request. It does not count as an open request of the caller.
    #[must_use]
    pub fn detached(&self) -> Self {
        let mut api = self.api.clone();
        api.seat = None;
        Self { api }
    }

    /// Waits until the local state is newer than `revision`; false when the daemon ends.
    ///
    /// # Cancel safety
    /// Cancel-safe.
    pub async fn wait(&self, revision: Revision) -> bool {
        let mut views = self.api.backend.views();
        let newer = async { views.wait_for(|view| view.revision > revision).await.is_ok() };
        self.api.ending.run_until_cancelled(newer).await.unwrap_or(false)
    }

    async fn reading(&self, stale: Option<bool>) -> Reading {
        let read = Read::new(&self.api, stale).await.expect("only fails with stale=false");
        Reading { api: self.api.clone(), read }
    }

    /// The value of type `T` for all callers with the same view. A translator caches derived data in it.
    pub fn cache<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.api.backend.cache()
    }
}

impl Reading {
    /// The same state, with resources and namespaces even if the cluster is not migrated yet.
    pub fn migrated(mut self) -> Self {
        self.read.view = crate::cluster::migration::preview(self.read.view);
        self
    }

    pub(super) async fn commit(
        &self,
        caller: Actor,
        changes: swarm_kube::Changes,
        is_dry: bool,
    ) -> Result<Vec<String>, Refusal> {
        let (api, options) =
            (&self.api, crate::declarations::apply::Options { is_dry, ..Default::default() });
        let request = RequestId::from_raw(api.backend.draw_id());
        let write = crate::serving::request::Write {
            caller,
            request,
            deadline: api.write_deadline(),
            if_revision: None,
        };
        let answer = crate::declarations::manifests::commit(
            api,
            write,
            self.read.clone(),
            changes,
            &options,
        );
        Box::pin(answer).await.map(|it| it.warnings).map_err(refusal)
    }

    /// The entries of some services, and of their tasks in the order of the services.
    pub fn entries(&self, ids: &BTreeSet<ServiceId>) -> (Vec<ServiceEntry>, Vec<TaskEntry>) {
        let view = self.view();
        let mut summaries = Summaries::new(view, self.api.backend.now());
        let found = ids.iter().filter_map(|id| view.services.get(id)).filter(|it| !it.removing);
        let all = ids.iter().flat_map(|id| view.tasks_of(*id));
        (
            found.map(AsRef::as_ref).map(services::entries(&self.api, view)).collect(),
            all.map(|task| tasks::entry(view, summaries.of(task))).collect(),
        )
    }

    /// The state. The contents of its secrets are encrypted.
    pub fn view(&self) -> &Arc<View> {
        &self.read.view
    }

    /// Whether newer changes may be missing. After [`Replica::read`], this means that no majority has answered.
    pub fn is_stale(&self) -> bool {
        self.read.stale
    }

    /// The services, sorted by name, without those that are being removed.
    pub fn services(&self) -> Vec<ServiceEntry> {
        let view = self.view();
        let all = view.service_names.values().filter_map(|id| view.services.get(id));
        all.map(AsRef::as_ref).map(services::entries(&self.api, view)).collect()
    }

    /// The tasks, sorted by the id of their service and by slot.
    pub fn tasks(&self) -> Vec<TaskEntry> {
        let view = self.view();
        let mut summaries = Summaries::new(view, self.api.backend.now());
        let all = view.service_tasks.iter().filter_map(|(_, _, id)| view.tasks.get(id));
        let mut entries = Vec::with_capacity(view.tasks.len());
        entries.extend(all.map(|task| tasks::entry(view, summaries.of(task))));
        entries
    }

    /// The nodes, by id.
    pub fn nodes(&self) -> Vec<NodeEntry> {
        let all = self.view().nodes.values();
        all.map(AsRef::as_ref).map(nodes::entries(&self.api, &self.read)).collect()
    }

    /// The response of `/v1/services?filters=`.
    ///
    /// # Errors
    /// When a filter is invalid.
    pub fn services_matching(&self, filters: &str) -> Result<Vec<ServiceEntry>, Refusal> {
        services::matching(&self.api, &self.read, Some(filters)).map_err(refusal)
    }

    /// The response of `/v1/services/{ref}`.
    ///
    /// # Errors
    /// When no service matches, or several do.
    pub fn service(&self, reference: &str) -> Result<ServiceEntry, Refusal> {
        services::find(&self.api, &self.read, reference).map_err(refusal)
    }

    /// The response of `/v1/tasks?filters=`.
    ///
    /// # Errors
    /// When a filter is invalid, or refers to a service or a node that does not exist.
    pub fn tasks_matching(&self, filters: &str) -> Result<Vec<TaskEntry>, Refusal> {
        tasks::matching(&self.api, &self.read, Some(filters)).map_err(refusal)
    }

    /// The response of `/v1/tasks/{ref}`.
    ///
    /// # Errors
    /// When no task matches, or several do.
    pub fn task(&self, reference: &str) -> Result<TaskEntry, Refusal> {
        tasks::find(&self.api, &self.read, reference).map_err(refusal)
    }

    /// The response of `/v1/nodes?filters=`.
    ///
    /// # Errors
    /// When a filter is invalid.
    pub fn nodes_matching(&self, filters: &str) -> Result<Vec<NodeEntry>, Refusal> {
        nodes::matching(&self.api, &self.read, Some(filters)).map_err(refusal)
    }

    /// The response of `/v1/nodes/{ref}`.
    ///
    /// # Errors
    /// When no node matches, or several do.
    pub fn node(&self, reference: &str) -> Result<NodeEntry, Refusal> {
        nodes::find(&self.api, &self.read, reference).map_err(refusal)
    }

    /// The response of `/v1/ca`.
    ///
    /// # Errors
    /// When this node has not caught up with its cluster yet.
    pub fn ca(&self) -> Result<CaStatus, Refusal> {
        ca::status(self.view()).map_err(refusal)
    }
}
