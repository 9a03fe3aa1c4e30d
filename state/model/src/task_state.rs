//! The two states of a task: the desired state and the observed state.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The desired state of a task. It only moves forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum DesiredState {
    /// Prepared, but not started yet because a restart delay has not elapsed.
    Ready,
    /// Running.
    Running,
    /// Stopped; kept in the history.
    Shutdown,
    /// Stopped and deleted.
    Remove,
}

/// The observed state of a task. It only moves forward, in the order of the variants.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum ObservedState {
    /// Just created.
    #[default]
    New,
    /// Waits for a suitable node.
    Pending,
    /// The task is assigned to a node.
    Assigned,
    /// The node has stored the assignment durably.
    Accepted,
    /// The node prepares the task's files and cgroup, and checks that the task can run there.
    Preparing,
    /// Prepared.
    Ready,
    /// Being started.
    Starting,
    /// Runs.
    Running,
    /// Ended by itself with exit status 0.
    Complete,
    /// Stopped on request.
    Shutdown,
    /// Ended with an error.
    Failed,
    /// The node could not start the task.
    Rejected,
    /// The task's node is lost, so the task's real state is unknown.
    Orphaned,
}

impl ObservedState {
    /// Whether the state is final.
    pub fn is_terminal(self) -> bool {
        self >= Self::Complete
    }
}

macro_rules! display_as_debug {
    ($($name:ident)*) => {$(
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&format!("{self:?}"))
            }
        }
    )*};
}

display_as_debug! { DesiredState ObservedState }
