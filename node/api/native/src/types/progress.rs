//! The JSON types for the progress of a service, of a node's drain, or of the replacement of the certificate
//! authority (CA).

use serde::{Deserialize, Serialize};

use swarm_model::id::TaskId;
use swarm_model::units::Timestamp;

/// The state of a service that is being changed, of a node that is being drained, or of a CA that is being
/// replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ProgressState {
    /// Tasks are being started or stopped.
    Starting,
    /// An update replaces tasks, or nodes get certificates of a new certificate authority (CA).
    Updating,
    /// A rollback replaces tasks.
    RollingBack,
    /// A run of the job is active.
    Running,
    /// The tasks of a node move to other nodes.
    Draining,
    /// Final: the service is in its desired state, the node is drained, or the CA was replaced.
    Done,
    /// Final: the service or the node will not reach the desired state unless a user intervenes.
    Failed,
    /// Final: the update failed, and the previous version is running again.
    RolledBack,
}

impl ProgressState {
    /// Whether this state is final.
    pub fn is_end(self) -> bool {
        match self {
            Self::Done | Self::Failed | Self::RolledBack => true,
            Self::Starting
            | Self::Updating
            | Self::RollingBack
            | Self::Running
            | Self::Draining => false,
        }
    }
}

/// The progress of a service, of a node's drain, or of the replacement of the CA.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ProgressEntry {
    /// The state.
    pub state: ProgressState,
    /// The outcome, in a final state: `converged`, `canary_waits`, `run_complete`, `no_run`, `rolled_back`,
    /// `update_paused`, `replaced`, `given_up`, `rejected`, `run_failed`, `run_replaced`, `run_stopped`,
    /// `run_forgotten`, `drained`, `not_drained`, `ca_replaced`. Empty until then.
    pub code: String,
    /// The state in words.
    pub message: String,
    /// Number of tasks that have reached their goal. Depending on the operation, the goal is to run, to have the
    /// new version, or to succeed. For a node, the number of tasks that are still on the node.
    pub ready_tasks: u32,
    /// Number of desired tasks; 0 for a node.
    pub desired_tasks: u32,
    /// The reasons why tasks have not reached their goal.
    pub reasons: Vec<ProgressReason>,
    /// The images that nodes are downloading for tasks.
    pub downloads: Vec<ProgressReason>,
    /// When the next delayed task or scheduled run starts.
    pub next_at: Option<Timestamp>,
}

/// The reason why a task has not reached its goal, such as to run or to succeed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct ProgressReason {
    /// `pending`, `failed`, `rejected`, `orphaned`, `restarts`, `unhealthy`, `hook`, `pulling`, `held_back`,
    /// `update_paused`, `canary_waits`, `no_quorum`.
    pub code: String,
    /// The task; `None` if the reason is about the service or the cluster.
    #[serde(rename = "TaskID")]
    pub task: Option<TaskId>,
    /// The reason in words.
    pub message: String,
    /// The last line that the task wrote to stderr, if it failed.
    pub last_line: Option<String>,
}
