//! Slots: the positions of tasks in their services.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::id::NodeId;

/// Maximum number of replicas of one service.
pub const REPLICAS_MAX: u32 = 100_000;

/// The position of a task in its service. A replacement is a new task in the same slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum Slot {
    /// Replica number, from 1.
    Replica(u32),
    /// The slot of a node, for global services.
    Node(NodeId),
    /// A slot of a job's run.
    Job {
        /// The run's number.
        #[serde(rename = "Run")]
        run: u64,
        /// The slot's number in the run, starting at 1.
        #[serde(rename = "Index")]
        index: u32,
    },
    /// The slot of a node in a run of a global job.
    JobNode {
        /// The run's number.
        #[serde(rename = "Run")]
        run: u64,
        /// The node.
        #[serde(rename = "Node")]
        node: NodeId,
    },
}

impl Slot {
    /// The run that the slot belongs to, if the service is a job.
    pub fn run(self) -> Option<u64> {
        match self {
            Self::Job { run, .. } | Self::JobNode { run, .. } => Some(run),
            Self::Replica(_) | Self::Node(_) => None,
        }
    }

    /// The slot number that programs see; 0 for the slot of a node.
    pub fn number(self) -> u32 {
        self.ordinal().unwrap_or(0)
    }

    /// The slot number; `None` for the slot of a node.
    pub fn ordinal(self) -> Option<u32> {
        match self {
            Self::Replica(number) | Self::Job { index: number, .. } => Some(number),
            Self::Node(_) | Self::JobNode { .. } => None,
        }
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replica(number) => write!(f, "{number}"),
            Self::Node(node) => write!(f, "{node}"),
            Self::Job { run, index } => write!(f, "run{run}.{index}"),
            Self::JobNode { run, node } => write!(f, "run{run}.{node}"),
        }
    }
}
