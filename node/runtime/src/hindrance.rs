//! Why a task cannot start now: either the node rejects the task, or the task waits for the node.
//!
//! A wait is not a failure, and uses up no restart attempt.

use std::fmt;
use std::time::Duration;

use swarm_model::lifecycle::{AWAITS_IMAGE, AWAITS_NODE};
use swarm_model::task::TaskStatus;
use swarm_model::task_state::ObservedState;
use swarm_model::units::Timestamp;

use crate::Failure;

/// Why a task cannot start now. The texts are for users.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Hindrance {
    /// Another attempt on this node is pointless until a user corrects the cause.
    Rejects(String),
    /// The node tries again.
    Waits(Awaited, String),
}

/// What a task waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Awaited {
    /// An image that cannot be fetched or stored at the moment.
    Image,
    /// Space on the node's disk.
    Disk,
    /// The server or the disk of a volume.
    Files,
    /// Another part of the node: the data plane, a config or secret, or time on a slow machine.
    Node,
    /// Something on the node that a user has to bring back, such as a vanished folder or volume.
    Repair,
}

impl Awaited {
    /// The status of a task that waits.
    pub fn status(self, since: Timestamp, why: String) -> TaskStatus {
        let message = match self {
            Self::Image => AWAITS_IMAGE,
            Self::Disk => "waiting for disk space",
            Self::Files => "waiting for the files of a volume",
            Self::Node => AWAITS_NODE,
            Self::Repair => "waiting for a repair on its node",
        };
        TaskStatus { error: why, ..TaskStatus::new(ObservedState::Preparing, since, message) }
    }

    /// The pause before the next attempt, after `earlier` pauses.
    pub fn pause(self, earlier: u32) -> Duration {
        let (first_ms, longest_ms) = match self {
            Self::Image => (1000, 30_000),
            Self::Disk | Self::Files => (1000, 10_000),
            Self::Node | Self::Repair => (50, 1000),
        };
        Duration::from_millis(u64::min(first_ms << earlier.min(16), longest_ms))
    }

    /// How long a task waits before it moves to a node that has not been tried yet.
    pub fn patience(self) -> Duration {
        match self {
            Self::Image | Self::Disk => Duration::ZERO,
            Self::Files | Self::Node | Self::Repair => Duration::from_secs(30),
        }
    }
}

impl From<String> for Hindrance {
    fn from(why: String) -> Self {
        Self::Rejects(why)
    }
}

impl From<&Failure> for Hindrance {
    fn from(failure: &Failure) -> Self {
        let why = failure.to_line();
        match failure {
            Failure::DiskFull { .. } => Self::Waits(Awaited::Disk, why),
            Failure::NodeNotReady { .. } | Failure::UnknownTask { .. } => {
                Self::Waits(Awaited::Node, why)
            }
            _ => Self::Rejects(why),
        }
    }
}

impl fmt::Display for Hindrance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Rejects(why) | Self::Waits(_, why)) = self;
        f.write_str(why)
    }
}
