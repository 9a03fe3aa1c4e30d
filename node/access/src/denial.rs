//! The reasons for refusing a request.

use swarm_model::units::Timestamp;

/// Why a request is refused. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    /// The client has presented no credential.
    #[error("this request needs a token or a client certificate")]
    Anonymous,
    /// The credential was never registered, or was removed.
    #[error("the credential is unknown or was revoked: ask an administrator for a new one")]
    Unknown,
    /// The credential has expired.
    #[error(
        "the credential expired at {at}, and the node's clock shows {now}: ask an administrator for a new one"
    )]
    Expired {
        /// The end of its validity.
        at: Timestamp,
        /// The time of the request.
        now: Timestamp,
    },
    /// A login through the identity provider has expired, or the cluster has another provider now.
    #[error("the login has ended: run `swarm login` again")]
    LoggedOut,
    /// A link or session of the dashboard is not valid on this node.
    #[error("the link or session is no longer valid: run `swarm dashboard` again")]
    SignedOut,
    /// The caller is known, but lacks a right. The text says which.
    #[error("{0}")]
    Forbidden(String),
}

impl Denial {
    /// Whether the client needs a valid credential, rather than a right.
    pub fn needs_login(&self) -> bool {
        !matches!(self, Self::Forbidden(_))
    }
}
