//! The handle of a running node, for its API and its tests.

mod keys;
mod membership;
mod monitoring;
mod networking;
mod replica;
mod workloads;

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_gate::backend::{ProposeError, Replica as _};
use swarm_model::cluster::Cluster;
use swarm_model::id::NodeId;
use swarm_model::ordering::IntoMap as _;
use swarm_net::gossip::StatusKey;

use crate::core::Core;
use crate::features::Features;
use crate::keys::ManagerKeys;
use crate::recovery::loss::Loss;

/// A running node. Clones are handles to the same node.
#[derive(Debug, Clone)]
pub struct Node {
    core: Arc<Core>,
    pub(crate) all: Arc<Features>,
}

impl Node {
    pub(crate) fn new(all: Arc<Features>) -> Self {
        Self { core: all.core.clone(), all }
    }

    /// The log records that this node had, but that the cluster has lost.
    pub fn loss(&self) -> Option<&Loss> {
        self.all.recovery.loss.as_ref()
    }

    /// The status that each other node publishes by gossip under `key`. A metered node has only old copies.
    fn told(&self, key: StatusKey) -> BTreeMap<NodeId, String> {
        let members = self.core.gossip.members();
        let members: Vec<NodeId> = members.borrow().keys().copied().collect();
        let others =
            members.into_iter().filter(|id| *id != self.core.id && !self.core.is_metered());
        let said = |id: NodeId| {
            let status = self.core.gossip.status(id);
            let text = status.get(&key)?;
            Some((id, String::from_utf8_lossy(text).into_owned()))
        };
        others.filter_map(said).into_map()
    }

    /// The state that all parts of the node share.
    pub fn core(&self) -> &Arc<Core> {
        &self.core
    }

    fn cluster(&self) -> Result<Arc<Cluster>, ProposeError> {
        let reason = "the cluster is still being set up: try again";
        let missing = || ProposeError::Unavailable { reason: reason.to_owned() };
        self.view().cluster.clone().ok_or_else(missing)
    }

    fn manager_keys(&self) -> Result<Arc<ManagerKeys>, ProposeError> {
        let reason = "join tokens are known to managers only: run the command on a manager";
        let missing = || ProposeError::Forbidden { reason: reason.to_owned() };
        self.core.keys.keys().ok_or_else(missing)
    }
}
