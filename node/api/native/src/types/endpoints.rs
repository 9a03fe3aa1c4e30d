//! Addresses of a service's tasks, as JSON.

use serde::{Deserialize, Serialize};

use swarm_model::id::{NodeId, TaskId};
use swarm_model::port::Protocol;

/// An address at which a ready task can be reached.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct EndpointEntry {
    /// The name of the task, like `web.1`.
    pub name: String,
    /// The task.
    #[serde(rename = "TaskID")]
    pub task_id: TaskId,
    /// The host name of its node.
    pub node_hostname: String,
    /// Its node.
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    /// `IP:PORT`, for IPv6 `[IP]:PORT`.
    pub address: String,
    /// The IP address of the node.
    #[serde(rename = "IP")]
    pub ip: String,
    /// The published port.
    pub port: u16,
    /// The protocol of the port.
    pub protocol: Protocol,
    /// The port on which the program listens.
    pub target_port: u16,
}
