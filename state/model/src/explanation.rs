//! The result of `swarm service explain`: where the tasks of a service can run, and why some tasks do not run.

use serde::{Deserialize, Serialize};

use crate::id::{NodeId, ServiceId};
use crate::placement::Preference;
use crate::slot::Slot;
use crate::units::{Bytes, MilliCpu, Timestamp};

/// The explanation for one service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Explanation {
    /// The service.
    #[serde(rename = "ServiceID")]
    pub service: ServiceId,
    /// Its name.
    pub service_name: String,
    /// Why no node is suitable for one more task, in one line; empty if a node is suitable.
    pub refusal: String,
    /// The services that an additional task would have to wait for, regardless of free resources; may be empty.
    #[serde(default)]
    pub waits_for: String,
    /// Tasks that do not run, each with the reason. This includes waiting tasks and tasks that are not restarted.
    pub waiting: Vec<Waiting>,
    /// Tasks that can run on only one node, because that node holds their volume data.
    #[serde(default)]
    pub bound: Vec<Waiting>,
    /// Tasks that are assigned to a node but fail their probes, with the output of the probes.
    #[serde(default)]
    pub unready: Vec<Waiting>,
    /// The tasks of lower priority that would be stopped to make room for one more task; may be empty.
    #[serde(default)]
    pub preemption: String,
    /// How suitable each node is for one more task, with the best node first.
    pub nodes: Vec<NodeVerdict>,
}

/// A task that does not run, with the reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Waiting {
    /// Its slot.
    pub slot: Slot,
    /// When the task began to wait.
    pub since: Timestamp,
    /// The reason.
    pub reason: String,
    /// When the task will start, if its start is delayed.
    #[serde(default)]
    pub until: Option<Timestamp>,
}

/// How suitable one node is for one more task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct NodeVerdict {
    /// The node.
    #[serde(rename = "NodeID")]
    pub node: NodeId,
    /// Its host name.
    pub hostname: String,
    /// Every reason why the node is not suitable; empty for a suitable node.
    pub refusals: Vec<String>,
    /// Its score.
    pub score: Score,
}

/// The score of a node. Nodes are compared by the service's placement preferences, then by recent failures
/// (`LastChoice`), then by their task counts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct Score {
    /// The score for each preference, in order of precedence.
    pub preferences: Vec<PreferenceScore>,
    /// Whether five tasks of the service failed on the node within five minutes.
    pub last_choice: bool,
    /// Number of the service's tasks on the node.
    pub service_tasks: u32,
    /// Number of tasks of all services on the node.
    pub tasks: u32,
    /// CPU that can still be reserved; only relevant for the preference `binpack`.
    #[serde(rename = "FreeCPUMilli")]
    pub free_cpu: MilliCpu,
    /// Memory that can still be reserved; only relevant for the preference `binpack`.
    #[serde(rename = "FreeMemoryBytes")]
    pub free_memory: Bytes,
}

/// The score of one node for one preference.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct PreferenceScore {
    /// For `spread`: the number of the service's tasks in this node's group. Nodes are in the same group if they
    /// have the same values for this preference and for all preceding preferences. Fewer is better.
    pub tasks: u32,
    /// The preference, in the syntax that users write.
    #[cfg_attr(feature = "schema", schema(value_type = String))]
    pub preference: Preference,
    /// For `spread`: the node's value, or empty if it has none. For an affinity: the weight if the node matches,
    /// otherwise zero. For `binpack`: how full the node is, as the sum of its CPU and memory shares in
    /// thousandths.
    pub value: String,
}
