//! The state of [`Worker`].

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_agent::data::volume_mounts::VolumeMounts;
use swarm_agent::status_table::StatusTable;
use swarm_distribution::NodeImages;
use swarm_images::Reference;
use swarm_model::namespace::Namespace;
use swarm_model::view::View;
use swarm_net::late::Late;
use swarm_runtime::Registry;
use swarm_runtime::logs::LogStore;
use swarm_volumes::Volumes;
use tokio::sync::watch;

use crate::core::{Core, part};

part! {
    /// What a node needs to run tasks, and to reach their processes, output and files.
    Worker: Core {
        /// The runtimes for tasks on this node.
        runtimes: Registry,
        /// Task output on this node.
        logs: LogStore,
        /// The images of this node's containers; `None` if there is no disk to store images on.
        images: Option<NodeImages>,
        /// The statuses of this node's tasks. Set once the agent runs.
        board: Late<Arc<StatusTable>>,
        /// Reads the inputs of pods. Set once the API exists.
        catalog: Late<swarm_model::catalog::Catalog>,
        /// The volumes that have data on this node.
        volumes: Arc<Volumes>,
        /// The volumes that are file systems of their own.
        mounts: Arc<VolumeMounts>,
        /// The volumes that tasks must not use at the moment.
        holds: swarm_agent::data::holds::Holds,
        /// What the namespaces with a storage quota use.
        storage: swarm_agent::data::ledger::Ledger,
        /// Why the trust rules of each namespace refuse images that this node has.
        distrusted: watch::Sender<BTreeMap<Namespace, BTreeMap<Reference, String>>>,
    }
}

impl Worker {
    pub(crate) fn new(
        core: Arc<Core>,
        runtimes: Registry,
        logs: LogStore,
        images: Option<NodeImages>,
    ) -> Self {
        let volumes = Arc::new(Volumes::new(&core.data_dir));
        let mounts = Arc::new(VolumeMounts::new(&core.data_dir));
        let (holds, storage, distrusted) = Default::default();
        Self {
            below: core,
            runtimes,
            logs,
            images,
            board: Late::new(),
            catalog: Late::new(),
            volumes,
            mounts,
            holds,
            storage,
            distrusted,
        }
    }

    /// `view` with the newest statuses of this node's tasks, which may not have reached a leader.
    pub(crate) fn with_own_statuses(&self, view: &Arc<View>) -> Arc<View> {
        self.board.get().map_or_else(|| view.clone(), |board| board.overlay(view))
    }
}
