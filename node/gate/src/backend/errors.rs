//! Why a change or a linearizable read has failed.

use std::time::Duration;

use swarm_model::outcome::Rejection;

/// Why a change was not made, or why its result is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The state does not allow the change. Nothing was changed, and repeating the request gives the same result.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// No majority of the voters accepted the change in time. Retry later with the same request id.
    #[error("no majority of the voters answered within {waited:?}")]
    NoQuorum {
        /// How long the change was tried.
        waited: Duration,
        /// Whether the change may still take effect once a majority is available again.
        may_apply: bool,
    },
    /// The leader changed during the request, so the change may or may not have been applied. To find out, repeat
    /// the request with the same request id.
    #[error("contact with the leader was lost, so it is unknown whether the change was made")]
    Unknown,
    /// The caller lacks the permission. Nothing was changed.
    #[error("{reason}")]
    Forbidden {
        /// The reason for the refusal, and which node has the permission.
        reason: String,
    },
    /// A member runs a version of the program that cannot read the change. Nothing was changed. Upgrade that
    /// member first.
    #[error("{reason}")]
    Unreadable {
        /// The node, and what it cannot read.
        reason: String,
    },
    /// The change exceeds the size limit of a log entry. Nothing was changed.
    #[error("{size} bytes are over the limit of {limit} bytes for one change")]
    TooLarge {
        /// The size of the change in bytes.
        size: usize,
        /// The size limit in bytes.
        limit: usize,
    },
    /// This node cannot propose now: it is starting or stopping, or is no longer a member. Nothing was changed.
    #[error("{reason}")]
    Unavailable {
        /// The reason, and what to do.
        reason: String,
    },
}

/// Why a linearizable read is impossible now. The local view can still be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// There is no leader, or the leader has no majority.
    #[error("no leader with a majority can be reached")]
    NoQuorum,
    /// This node cannot ask the leader now.
    #[error("{reason}")]
    Unavailable {
        /// The reason.
        reason: String,
    },
}

/// The error message for an operation that needs a data disk, on a node that has none.
pub(super) const NO_DISK: &str = "this operation needs a data disk, and this node has none";
