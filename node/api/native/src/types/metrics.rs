//! Resource use, its history, and the targets of Prometheus as JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_model::id::{NodeId, ServiceId, TaskId};

/// The newest samples of all nodes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct UsageReport {
    /// The machines; empty without the right to read `nodes/stats`.
    pub nodes: Vec<NodeUsage>,
    /// The running tasks.
    pub tasks: Vec<TaskUsage>,
    /// The nodes that did not answer.
    pub missing: Vec<MissingSamples>,
}

/// The use of a whole machine. A figure that the node lacks is null.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct NodeUsage {
    /// The node.
    #[serde(rename = "NodeID")]
    pub node: NodeId,
    /// CPU use in thousandths of a core.
    #[serde(rename = "CPUMilli")]
    #[cfg_attr(test, schema(required))]
    pub cpu_milli: Option<u64>,
    /// All cores, in thousandths.
    #[serde(rename = "CPUTotalMilli")]
    #[cfg_attr(test, schema(required))]
    pub cpu_total_milli: Option<u64>,
    /// Bytes of memory that are not available.
    #[cfg_attr(test, schema(required))]
    pub memory: Option<u64>,
    /// Bytes of memory.
    #[cfg_attr(test, schema(required))]
    pub memory_total: Option<u64>,
    /// Used bytes on the disk of the data directory.
    #[cfg_attr(test, schema(required))]
    pub disk: Option<u64>,
    /// Used and available bytes on that disk.
    #[cfg_attr(test, schema(required))]
    pub disk_total: Option<u64>,
    /// The highest temperature.
    #[cfg_attr(test, schema(required))]
    pub celsius: Option<f32>,
}

/// The use of a task with all of its containers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct TaskUsage {
    /// The task.
    #[serde(rename = "ID")]
    pub task: TaskId,
    /// Its service.
    #[serde(rename = "ServiceID")]
    pub service: ServiceId,
    /// Its node.
    #[serde(rename = "NodeID")]
    pub node: NodeId,
    /// CPU use in thousandths of a core.
    #[serde(rename = "CPUMilli")]
    pub cpu_milli: u64,
    /// The working set in bytes.
    pub memory: u64,
    /// The running containers of a pod.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub containers: Vec<ContainerUsage>,
}

/// The use of one container of a pod.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ContainerUsage {
    /// The container.
    pub name: String,
    /// CPU use in thousandths of a core.
    #[serde(rename = "CPUMilli")]
    pub cpu_milli: u64,
    /// The working set in bytes.
    pub memory: u64,
}

/// A node whose samples are missing from an answer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct MissingSamples {
    /// The node.
    #[serde(rename = "NodeID")]
    pub node: NodeId,
    /// Its host name.
    pub hostname: String,
    /// Why it did not answer.
    pub error: String,
}

/// Series with a point for each period.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct UsageHistory {
    /// The beginning of the first period, in Unix seconds.
    pub start: u32,
    /// The length of a period in seconds.
    pub step: u32,
    /// The number of periods.
    pub points: usize,
    /// The series that have at least one point.
    pub series: Vec<UsageSeries>,
    /// The nodes that did not answer.
    pub missing: Vec<MissingSamples>,
}

/// One metric of a service, slot or node. A period without samples is null.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct UsageSeries {
    /// The service, unless the series describes a node.
    #[serde(rename = "ServiceID")]
    #[cfg_attr(test, schema(required))]
    pub service: Option<ServiceId>,
    /// With `by=slot`: the slot's number, or the node's id for a global service.
    #[cfg_attr(test, schema(required))]
    pub slot: Option<String>,
    /// The node, if the series describes it or its slot of a global service.
    #[serde(rename = "NodeID")]
    #[cfg_attr(test, schema(required))]
    pub node: Option<NodeId>,
    /// What was measured.
    pub metric: UsageMetric,
    /// The mean of each period.
    pub mean: Vec<Option<f32>>,
    /// The highest sample of each period. For a sum, the peaks of its parts are added.
    pub max: Vec<Option<f32>>,
}

/// What a series measures. Services and slots have only the first two.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum UsageMetric {
    /// Thousandths of a core.
    Cpu,
    /// Bytes.
    Memory,
    /// Used bytes.
    Disk,
    /// Degrees Celsius.
    Temperature,
    /// Bytes per second.
    Receive,
    /// Bytes per second.
    Transmit,
}

/// An entry of Prometheus' HTTP service discovery.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct TargetGroup {
    /// One address with its port.
    pub targets: Vec<String>,
    /// The target's labels.
    pub labels: BTreeMap<String, String>,
}
