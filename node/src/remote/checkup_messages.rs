//! The question and the answer of a checkup. They are JSON, so nodes of different versions may know different
//! fields.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_model::id::{NodeId, ObjectId};
use swarm_network::control::PeerStatus;

use crate::doctor::Finding;

/// What a node measures.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Question {
    /// The checks of `swarm doctor`.
    Doctor,
    /// The paths to the other nodes.
    Paths,
    /// The sizes of these volumes.
    Volumes(Vec<ObjectId>),
}

/// The result. Only the field for the question has entries.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Checkup {
    /// The findings of `swarm doctor`.
    pub findings: Vec<Finding>,
    /// The paths to the other nodes.
    pub paths: BTreeMap<NodeId, PeerStatus>,
    /// The bytes of each volume that has a directory on the node.
    pub volumes: Vec<(ObjectId, u64)>,
}
