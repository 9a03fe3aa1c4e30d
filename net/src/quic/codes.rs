//! The error codes for closing connections and streams, and what each code means for a caller.
//!
//! A code is only a hint. To refuse a call and give a reason, a node does not use a code, but responds with an
//! `rpc::Refusal`.

use quinn::{ConnectionError, TransportErrorCode, VarInt};

use super::hello;
use crate::rpc::Refusal;
use crate::transport::CallError;

/// No error: the connection is no longer needed.
pub(crate) const DONE: VarInt = VarInt::from_u32(0);
/// The reason that is sent when connections are closed after this process was suspended. It appears in the peers'
/// logs.
pub(crate) const SUSPENDED: &[u8] = b"the node was suspended";
/// The node is shutting down.
pub(crate) const SHUTDOWN: VarInt = VarInt::from_u32(1);
/// The peer was removed from the cluster.
pub(crate) const REMOVED: VarInt = VarInt::from_u32(2);
/// The peer is not admitted, for example because its certificate is missing or belongs to another cluster.
pub(crate) const NOT_ADMITTED: VarInt = VarInt::from_u32(3);
/// Too many connections from the peer.
pub(crate) const TOO_MANY: VarInt = VarInt::from_u32(4);
/// A stream was abandoned in the middle of a frame.
pub(crate) const CANCELLED: VarInt = VarInt::from_u32(5);

/// The key in the peer's certificate differs from the key that the cluster has recorded for that node.
pub(crate) const OTHER_KEY: VarInt = VarInt::from_u32(8);
/// The peer's certificate has expired.
pub(crate) const EXPIRED: VarInt = VarInt::from_u32(7);
/// The peer belongs to another epoch of the cluster. Each recovery or restore starts a new epoch.
pub(crate) const OTHER_EPOCH: VarInt = VarInt::from_u32(6);

/// The TLS alert `certificate_expired` (RFC 8446, 6.2).
const TLS_EXPIRED: u8 = 45;
/// The TLS alert `access_denied`. It is sent if the key in a certificate differs from the recorded key.
const TLS_ACCESS_DENIED: u8 = 49;

/// Whether the peer ended the connection because this node's certificate has expired according to the peer's
/// clock.
pub(crate) fn says_expired(error: &ConnectionError) -> bool {
    is_refusal(error, EXPIRED, TLS_EXPIRED)
}

/// Whether this node refused the peer because the peer's certificate has expired.
pub(crate) fn found_expired(error: &ConnectionError) -> bool {
    let code = TransportErrorCode::crypto(TLS_EXPIRED);
    matches!(error, ConnectionError::TransportError(error) if error.code == code)
}

/// Whether this node refused the peer because the key in the peer's certificate differs from the recorded key.
pub(crate) fn found_other_key(error: &ConnectionError) -> bool {
    let code = TransportErrorCode::crypto(TLS_ACCESS_DENIED);
    matches!(error, ConnectionError::TransportError(error) if error.code == code)
}

/// Whether the peer refused this node because the peer has recorded a different key for this node.
pub(crate) fn says_other_key(error: &ConnectionError) -> bool {
    is_refusal(error, OTHER_KEY, TLS_ACCESS_DENIED)
}

/// Whether the peer closed the connection with `code`, or ended the handshake with the TLS alert `alert`.
fn is_refusal(error: &ConnectionError, code: VarInt, alert: u8) -> bool {
    match error {
        ConnectionError::ApplicationClosed(close) => close.error_code == code,
        ConnectionError::ConnectionClosed(close) => {
            close.error_code == TransportErrorCode::crypto(alert)
        }
        ConnectionError::VersionMismatch
        | ConnectionError::TransportError(_)
        | ConnectionError::Reset
        | ConnectionError::TimedOut
        | ConnectionError::LocallyClosed
        | ConnectionError::CidsExhausted => false,
    }
}

/// Whether the peer ended the connection because its daemon is stopping.
pub(crate) fn says_stopped(error: &ConnectionError) -> bool {
    matches!(error, ConnectionError::ApplicationClosed(close) if close.error_code == SHUTDOWN)
}

/// The error for a caller whose request was on a lost connection.
pub(crate) fn connection_fault(error: &ConnectionError) -> CallError {
    match error {
        ConnectionError::ApplicationClosed(close) if close.error_code == REMOVED => {
            let epoch = hello::read_closing_message(&close.reason).map(|(epoch, _left_out)| epoch);
            let reason = "this node was removed from the cluster";
            CallError::Refused(Refusal::removed(reason, epoch))
        }
        other => {
            tracing::trace!(error = %other, "connection lost");
            CallError::Closed
        }
    }
}
