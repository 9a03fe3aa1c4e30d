//! The cluster's certificate authority as JSON.

use serde::{Deserialize, Serialize};

use swarm_model::id::NodeId;
use swarm_model::node::Reachability;

/// The cluster's certificate authority (CA).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct CaStatus {
    /// Its certificate in PEM format.
    pub certificate: String,
    /// Number of times the CA has been replaced.
    pub number: u64,
    /// Whether certificates of the previous CA are still valid, because some reachable nodes use them.
    pub is_being_replaced: bool,
    /// The nodes with certificates of earlier CAs, sorted by host name.
    pub outdated: Vec<CaNode>,
}

/// A node with a certificate of an earlier CA.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct CaNode {
    /// The node.
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    /// Its host name.
    pub hostname: String,
    /// Whether the node is reachable. An unreachable node gets its new certificate when it is back.
    pub reachability: Reachability,
}
