//! The response of a node that refuses a request. The types in this module are sent over the wire, so new fields
//! and variants may only be added at the end.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarm_model::epoch::Epoch;

/// The machine-readable reason for a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RefusalCode {
    /// The caller's role may not make this call.
    NotAllowed,
    /// The caller was removed from the cluster, according to the callee. [`Refusal::detail`] holds the callee's
    /// [`Epoch`].
    Removed,
    /// The callee does not know the method, or does not offer it on this lane (class of connection) or as this
    /// kind of call (unary or stream).
    UnknownMethod,
    /// The callee cannot read this format version.
    Version,
    /// The body cannot be decoded as the method's request.
    Malformed,
    /// The body is too long.
    TooLarge,
    /// The callee is overloaded: try again later.
    Busy,
    /// Another node is the leader; [`Refusal::detail`] may name that node.
    NotLeader,
    /// The callee is starting or stopping, or has no quorum: try again later.
    Unavailable,
    /// The request is well-formed but not valid.
    Invalid,
    /// An object that the request names does not exist.
    NotFound,
    /// The request conflicts with the current state.
    Conflict,
    /// The callee did not answer within the caller's deadline; it may still have done the work.
    TimedOut,
    /// The callee failed because of an internal error.
    Internal,
}

impl RefusalCode {
    /// Whether the same request may succeed later or at another node.
    pub fn is_temporary(self) -> bool {
        matches!(self, Self::Busy | Self::NotLeader | Self::Unavailable)
    }
}

/// A refused request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// The machine-readable reason.
    pub code: RefusalCode,
    /// The human-readable reason: lower case, no full stop.
    pub message: String,
    /// More machine-readable data, such as the leader; may be empty.
    pub detail: Bytes,
}

impl Refusal {
    /// A refusal without detail.
    pub fn new(code: RefusalCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), detail: Bytes::new() }
    }

    /// The same refusal with `detail`.
    #[must_use]
    pub fn with_detail(mut self, detail: Bytes) -> Self {
        self.detail = detail;
        self
    }

    /// The refusal for a caller that was removed from the cluster. `epoch` is the callee's epoch; each recovery of
    /// a cluster begins a new epoch.
    pub fn removed(message: impl Into<String>, epoch: Option<Epoch>) -> Self {
        let detail = epoch.map(|epoch| Bytes::copy_from_slice(&epoch.to_bytes()));
        Self::new(RefusalCode::Removed, message).with_detail(detail.unwrap_or_default())
    }

    /// If the refusal says that the caller was removed, returns the callee's epoch. The removal applies only if
    /// the caller is in the same epoch.
    pub fn removed_in(&self) -> Option<Epoch> {
        let detail = || <[u8; 16]>::try_from(&*self.detail).ok();
        (self.code == RefusalCode::Removed).then(detail).flatten().map(Epoch::from_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_refusal_of_a_removed_node_contains_an_epoch() {
        let epoch = Epoch { number: 2, mark: 3 };
        let removed = |epoch| Refusal::removed("removed", epoch);
        assert_eq!(removed(Some(epoch)).removed_in(), Some(epoch));
        assert_eq!(removed(None).removed_in(), None);
        let cut = removed(Some(epoch)).with_detail(Bytes::from_static(b"short"));
        assert_eq!(cut.removed_in(), None);
        let busy = Refusal { code: RefusalCode::Busy, ..removed(Some(epoch)) };
        assert_eq!(busy.removed_in(), None);
    }
}
