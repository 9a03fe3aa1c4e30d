//! The API's types for backups, and for the recovery of a cluster that has lost its majority.

use serde::{Deserialize, Serialize};
use swarm_model::config::Data;
use swarm_model::id::NodeId;
use swarm_model::meta::{Revision, Term};
use swarm_model::node::Role;
use swarm_model::units::Timestamp;

/// One member in a recovery report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct RecoveryMember {
    /// The node.
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    /// Its host name.
    pub hostname: String,
    /// Its role.
    pub role: Role,
    /// Its last known address, `ip:port`.
    pub addr: String,
    /// Whether it is a voter.
    pub voter: bool,
    /// The names of the volumes that have data on it.
    #[serde(default)]
    pub volumes: Vec<String>,
    /// The names of the mirrored volumes that continue with its copy. Another copy may have later writes.
    #[serde(default)]
    pub copies: Vec<String>,
}

/// The state of this node, and the effect of a recovery without the majority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct RecoveryReport {
    /// This node, which would become the only voter.
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    /// The cluster's current epoch. Each recovery begins a new epoch.
    pub epoch: u64,
    /// The newest revision that this node knows to be committed.
    pub revision: Revision,
    /// Number of log records on this node after that revision. A recovery would treat them as committed.
    pub uncommitted: u64,
    /// The Raft term.
    pub term: Term,
    /// When the newest change in the local log was made.
    pub newest_change: Option<Timestamp>,
    /// Time since this node last heard from a leader. Changes made on other nodes since then would be lost.
    pub leader_silent_ms: Option<u64>,
    /// Number of voters.
    pub voters: u32,
    /// Number of services.
    pub services: u32,
    /// Number of running tasks, as far as this node knows.
    pub tasks: u32,
    /// Running tasks on this node: they keep running.
    pub tasks_here: u32,
    /// Running tasks on lost nodes: they are replaced on other nodes.
    pub tasks_lost: u32,
    /// Members that remain.
    pub kept: Vec<RecoveryMember>,
    /// Members that are removed permanently.
    pub lost: Vec<RecoveryMember>,
}

/// A request to continue without the majority.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct RecoverRequest {
    /// The lost members, as listed in the report. The request is refused if that list has changed.
    pub lost: Vec<NodeId>,
}

/// A backup without encryption.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct BackupAnswer {
    /// The archive.
    pub archive: Data,
}
