//! The messages of a session, other than assignments.

use serde::{Deserialize, Serialize};
use swarm_model::command::{REPORTS_MAX, StatusReport};
use swarm_model::id::{Incarnation, NodeId};
use swarm_model::node::NodeDescription;
use swarm_model::spec_error::SpecError;
use swarm_model::task::TaskStatus;
use swarm_model::view::View;
use swarm_state::readers::all_read;

/// Maximum number of status reports in one message.
pub const REPORTS_PER_MESSAGE: usize = REPORTS_MAX;

/// An agent's first message to the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The incarnation of the agent's process.
    pub incarnation: Incarnation,
    /// The description of the agent's node.
    pub description: NodeDescription,
    /// The listening address of the node.
    pub addr: String,
}

/// Statuses from an agent, the newest one per task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusBatch {
    /// At most [`REPORTS_PER_MESSAGE`].
    pub reports: Vec<StatusReport>,
    /// The traffic of a metered node. Such a node also sends batches without reports, as heartbeats.
    #[serde(default)]
    pub bytes_per_day: Option<u64>,
}

impl StatusBatch {
    /// Checks the limits that every agent respects.
    ///
    /// # Errors
    /// When a limit is exceeded; the error names it.
    pub fn check(&self) -> Result<(), SpecError> {
        if self.reports.len() > REPORTS_PER_MESSAGE {
            let reason =
                format!("{} exceed the limit of {REPORTS_PER_MESSAGE}", self.reports.len());
            return Err(SpecError::new("Reports", reason));
        }
        self.reports.iter().try_for_each(|report| report.status.validate())
    }
}

/// The form of `status` that all members can read. `own` is this node.
pub fn readable(view: &View, own: NodeId, status: TaskStatus) -> TaskStatus {
    match status.restarts.is_none() || all_read(view, own, &status) {
        true => status,
        false => status.without_restarts(),
    }
}
