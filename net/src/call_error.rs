//! How a call between nodes fails, on every transport.

use swarm_model::id::NodeId;

use crate::frame::{FrameError, MAX_FRAME};
use crate::rpc::{Refusal, RefusalCode};

/// How a call failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The address of the node is unknown. Nothing was sent.
    #[error("no address is known for node {node}")]
    UnknownAddress {
        /// The node.
        node: NodeId,
    },
    /// No connection could be made. Nothing was sent; retry later.
    #[error("node {node} cannot be reached: {reason}")]
    Unreachable {
        /// The node.
        node: NodeId,
        /// The error of the last attempt.
        reason: String,
    },
    /// This node knows that the peer was removed from the cluster. Nothing was sent; never try again. (In the
    /// opposite case, where the peer considers *this* node removed, the call fails with a refusal.)
    #[error("node {node} was removed from the cluster")]
    PeerRemoved {
        /// The node.
        node: NodeId,
    },
    /// Another machine answered in the node's name: the key in its certificate differs from the key that the
    /// cluster has recorded. Nothing was sent.
    #[error(
        "a machine that answers as node {node} has a key that differs from the one the cluster \
         has recorded"
    )]
    Impostor {
        /// The node.
        node: NodeId,
    },
    /// The response did not arrive in time. The request may have been executed.
    #[error("no answer before the deadline")]
    DeadlineExceeded,
    /// The peer refused the call; the code says whether to retry. The call was not executed, unless the code is
    /// [`RefusalCode::TimedOut`] or `Internal`.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The message exceeds a size limit. Nothing was sent; a retry would fail too.
    #[error("{size} bytes are over the limit of {limit} bytes")]
    TooLarge {
        /// The size of the message.
        size: usize,
        /// The largest allowed size.
        limit: usize,
    },
    /// The connection or stream was closed before the response arrived. The request may have been executed.
    #[error("the connection was closed")]
    Closed,
    /// The peer's response is invalid. The request may have been executed.
    #[error("the peer violated the protocol")]
    Protocol(#[source] FrameError),
}

impl CallError {
    /// Whether the peer may have acted on the request.
    pub fn may_have_executed(&self) -> bool {
        match self {
            Self::UnknownAddress { .. }
            | Self::Unreachable { .. }
            | Self::PeerRemoved { .. }
            | Self::Impostor { .. }
            | Self::TooLarge { .. } => false,
            Self::Refused(refusal) => {
                matches!(refusal.code, RefusalCode::TimedOut | RefusalCode::Internal)
            }
            Self::DeadlineExceeded | Self::Closed | Self::Protocol(_) => true,
        }
    }
}

impl From<FrameError> for CallError {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::TooLarge { size } => Self::TooLarge { size, limit: MAX_FRAME },
            other => Self::Protocol(other),
        }
    }
}
