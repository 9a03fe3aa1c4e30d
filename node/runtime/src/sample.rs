//! Resource usage of a task's processes at one moment.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_model::id::TaskId;

use super::Failure;

/// For each task, its processes sorted by process id, or the reason why they are unknown.
pub type Samples = BTreeMap<TaskId, Result<Vec<ProcessSample>, Failure>>;

/// CPU time of tasks since their start, in microseconds, including ended processes.
pub type CpuTimes = BTreeMap<TaskId, u64>;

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
