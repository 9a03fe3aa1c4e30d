//! The processes of tasks.

use serde::{Deserialize, Serialize};
use swarm_model::id::TaskId;
use swarm_runtime::ProcessSample;

/// A process and its CPU use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Busy {
    /// The process.
    pub process: ProcessSample,
    /// CPU use between the two measurements, in thousandths of one CPU.
    pub cpu_milli: u64,
}

/// The processes of one task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskTop {
    /// The task.
    pub task: TaskId,
    /// The task's processes, ordered by id.
    pub processes: Vec<Busy>,
    /// Why the list of processes is missing or incomplete.
    pub error: Option<String>,
}

/// Maximum number of tasks in one call.
pub const TASKS_MAX: usize = 10_000;
