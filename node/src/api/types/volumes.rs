//! The fields that only volumes have, as JSON.

use serde::{Deserialize, Serialize};
use swarm_model::node_name::NodeName;
use utoipa::ToSchema;

pub use crate::reach::request::VolumeTransfer;

/// Where a volume's data is stored, and which services use it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeStatus {
    /// The nodes that have data of the volume.
    #[schema(value_type = Vec<Object>)]
    pub nodes: Vec<NodeName>,
    /// Services that mount the volume, or would mount it after a rollback.
    pub services: Vec<String>,
    /// Whether the volume was removed, and its nodes are deleting the data.
    pub removing: bool,
}

/// Copies all files of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeCopy {
    /// The direction.
    pub transfer: VolumeTransfer,
    /// The node to copy from or to: id, host name, or `self`. Default: the node that has data; for an import, this
    /// node.
    #[serde(default)]
    pub node: Option<String>,
}
