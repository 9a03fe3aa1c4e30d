//! Resource usage of a task's processes at one moment.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_model::id::TaskId;
use swarm_model::units::Timestamp;

use super::Failure;

/// For each task, its processes sorted by process id, or the reason why they are unknown.
pub type Samples = BTreeMap<TaskId, Result<Vec<ProcessSample>, Failure>>;

/// The counters of running tasks.
pub type TaskCounters = BTreeMap<TaskId, Counters>;

/// Which counters to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// CPU time and memory.
    Basic,
    /// All counters.
    Full,
}

/// What a task has used, with all of its containers. A value that the kernel does not count is `None`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    /// When the task's program started.
    pub started_at: Timestamp,
    /// CPU time since the start, in microseconds, including ended processes.
    pub cpu_us: u64,
    /// Time spent waiting because of the CPU limit, in microseconds.
    pub throttled_us: Option<u64>,
    /// Memory in use.
    pub memory: MemoryUse,
    /// Processes that were killed because memory was exhausted.
    pub oom_kills: Option<u64>,
    /// Bytes read from and written to block devices.
    pub disk: Option<[u64; 2]>,
    /// Received and transmitted by the task's own interfaces: bytes, packets, errors and dropped packets.
    pub network: Option<[[u64; 4]; 2]>,
}

/// The memory of a task in bytes. Without a memory cgroup, each value is the resident memory of its processes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryUse {
    /// Everything, including cached files.
    pub total: u64,
    /// Everything except inactive pages of files.
    pub working_set: u64,
    /// Anonymous memory.
    pub rss: u64,
}

/// One process of a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessSample {
    /// Its id on its node.
    pub pid: u32,
    /// The process id of its parent.
    pub parent: u32,
    /// The name of its user, or the uid if the user has no name.
    pub user: String,
    /// CPU time since its start, in microseconds.
    pub cpu_us: u64,
    /// Resident memory, in bytes.
    pub memory: u64,
    /// Time since its start, in milliseconds.
    pub age_ms: u64,
    /// Its command line, with words separated by spaces. If it has no command line, its name in brackets.
    pub command: String,
}
