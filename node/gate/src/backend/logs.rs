//! What a node returns of the output of tasks.

use swarm_model::id::TaskId;
use swarm_runtime::logs::LogLine;

/// A line of a task's output.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TaskLine {
    /// The task.
    pub task: TaskId,
    /// The line.
    pub line: LogLine,
}

/// Why log lines of a node's tasks cannot be read, or are incomplete.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct LogsError {
    /// The reason as text, for example that the node cannot be reached or its disk fails.
    pub reason: String,
}
