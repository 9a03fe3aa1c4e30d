//! Read access to this node's replica for translators. They get the entries of the native API without a round trip
//! through JSON, and all entries come from the same revision. Changes still go through the native API.

use std::sync::{Arc, Mutex, PoisonError};

use http::Extensions;

use swarm_control::Summaries;
use swarm_model::meta::Revision;
use swarm_model::view::View;

use super::consistency::Read;
use super::state::Api;
use super::types::{NodeEntry, ServiceEntry, TaskEntry};
use super::{nodes, services, tasks};

/// This node's copy of the state. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Replica {
    api: Api,
    caches: Arc<Mutex<Extensions>>,
}

/// The state at one revision.
#[derive(Debug)]
pub struct Reading {
    api: Api,
    read: Read,
}

impl Replica {
    pub(super) fn new(api: Api) -> Self {
        Self { api, caches: Arc::default() }
    }

    /// The state with everything that was committed before the call; the local state if there is no quorum.
    pub async fn read(&self) -> Reading {
        self.reading(None).await
    }

    /// The state as this node has it now. Newer changes may be missing.
    pub async fn read_local(&self) -> Reading {
        self.reading(Some(true)).await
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

    /// A per-node singleton of type `T`, in which a translator caches data that it derives from the state.
    pub fn cache<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut caches = self.caches.lock().unwrap_or_else(PoisonError::into_inner);
        caches.get_or_insert_default::<Arc<T>>().clone()
    }
}

impl Reading {
    /// The state. The contents of its secrets are encrypted.
    pub fn view(&self) -> &Arc<View> {
        &self.read.view
    }

    /// The services by name, without those that are being removed.
    pub fn services(&self) -> Vec<ServiceEntry> {
        let view = self.view();
        let all = view.service_names.values().filter_map(|id| view.services.get(id));
        all.map(|service| services::entry(&self.api, view, service)).collect()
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
        all.map(|node| nodes::entry(&self.api, &self.read, node)).collect()
    }
}
